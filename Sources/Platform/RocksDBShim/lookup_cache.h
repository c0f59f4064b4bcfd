// Repeats the results of recent point lookups (docs/formats/storage-engine.md, "Lookup cache").
#pragma once

#include <rocksdb/slice.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>

inline uint64_t hash_key(const rocksdb::Slice &key) {
    return std::hash<std::string_view>()(std::string_view(key.data(), key.size()));
}

/// The values, or the absence, of keys that were looked up recently. Any thread may use it.
///
/// Two views have the same value for a key unless one of these lies between their snapshots:
///
/// 1. A put or deletion of the key. The memtable reports it with `note_write` before a snapshot can include it.
/// 2. A range deletion or an ingestion. Each runs inside a `RangeChange`, which starts a new era.
class LookupCache {
   public:
    /// Where a view stands.
    struct Moment {
        /// `no_era` if the view must not use the cache.
        uint64_t era;
        uint64_t sequence;
    };
    static constexpr uint64_t no_era = UINT64_MAX;

    class RangeChange {
       public:
        explicit RangeChange(LookupCache &cache) : cache_(cache) { ++cache_.begun_; }
        RangeChange(const RangeChange &) = delete;
        ~RangeChange() { ++cache_.ended_; }

       private:
        LookupCache &cache_;
    };

    /// Calls `take_snapshot`, which returns a sequence number. A snapshot that overlaps a `RangeChange` has no era.
    template <typename Take>
    Moment moment(Take take_snapshot) const {
        const uint64_t era = ended_;
        const uint64_t sequence = take_snapshot();
        return Moment{begun_ == era ? era : no_era, sequence};
    }

    /// One thread at a time calls it, with ascending sequence numbers.
    void note_write(uint64_t hash, uint64_t sequence) {
        writes_[hash % writes_.size()].store(sequence, std::memory_order_release);
    }

    /// Calls `use` with the value that the view has, or with null for an absent key, if that is known.
    template <typename Use>
    bool find(const rocksdb::Slice &key, uint64_t hash, Moment view, Use use) {
        Slot &slot = slots_[hash % slots_.size()];
        if (view.era == no_era || slot.hash.load(std::memory_order_relaxed) != hash) return false;
        const std::unique_lock<std::mutex> lock(slot.mutex, std::try_to_lock);
        if (!lock || slot.read.era != view.era
            || last_write(hash) > std::min(slot.read.sequence, view.sequence)
            || key != rocksdb::Slice(slot.bytes.data(), slot.key_bytes)) {
            return false;
        }
        const rocksdb::Slice value(slot.bytes.data() + slot.key_bytes, slot.bytes.size() - slot.key_bytes);
        use(slot.is_found ? &value : nullptr);
        return true;
    }

    /// Replaces the lookup that had the key's slot.
    /// - value: null for an absent key.
    void keep(const rocksdb::Slice &key, uint64_t hash, Moment view, const rocksdb::Slice *value) {
        if (view.era == no_era || key.size() + (value ? value->size() : 0) > row_bytes_max) return;
        Slot &slot = slots_[hash % slots_.size()];
        const std::unique_lock<std::mutex> lock(slot.mutex, std::try_to_lock);
        if (!lock) return;
        slot.hash.store(hash, std::memory_order_relaxed);
        slot.read = view;
        slot.key_bytes = key.size();
        slot.is_found = value != nullptr;
        slot.bytes.assign(key.data(), key.size());
        if (value) slot.bytes.append(value->data(), value->size());
    }

   private:
    static constexpr size_t rows_max = 256;
    /// Of key and value together. Larger rows are not kept.
    static constexpr size_t row_bytes_max = 8 << 10;

    struct alignas(64) Slot {
        /// Lets most misses skip the lock.
        std::atomic<uint64_t> hash{0};
        std::mutex mutex;
        Moment read{no_era, 0};
        /// The key, then the value.
        std::string bytes;
        size_t key_bytes = 0;
        bool is_found = false;
    };

    uint64_t last_write(uint64_t hash) const {
        return writes_[hash % writes_.size()].load(std::memory_order_acquire);
    }

    std::atomic<uint64_t> begun_{0}, ended_{0};
    /// The sequence number of the last write to any key with this remainder of its hash.
    std::array<std::atomic<uint64_t>, 4096> writes_{};
    std::array<Slot, rows_max> slots_;
};
