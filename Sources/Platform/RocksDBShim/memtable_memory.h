// The memory of one memtable's rows and filter (docs/decisions/0011-a-memtable-of-our-own.md).
#pragma once

#include <rocksdb/write_buffer_manager.h>

#include <sys/mman.h>

#include <atomic>
#include <cstdint>
#include <memory>

namespace memtable {

/// One mapping, handed out from its start. Beyond its first 2 MiB it asks for huge pages: searches jump all
/// over a memtable, and would miss the TLB at most steps.
class Region {
   public:
    /// - manager: charges the block cache for the bytes in use; may be null.
    Region(size_t bytes, std::shared_ptr<rocksdb::WriteBufferManager> manager)
        : manager_(std::move(manager)), mapped_bytes_(bytes + huge_page_bytes) {
        mapping_ = mmap(
            nullptr, mapped_bytes_, PROT_READ | PROT_WRITE,
            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        if (mapping_ == MAP_FAILED) return;
        const uintptr_t address = reinterpret_cast<uintptr_t>(mapping_);
        start_ = static_cast<char *>(mapping_) + (-address & (huge_page_bytes - 1));
        bytes_ = bytes;
        // A kernel without huge pages refuses, and gives ordinary ones.
        if (bytes > huge_page_bytes) {
            (void)madvise(start_ + huge_page_bytes, bytes - huge_page_bytes, MADV_HUGEPAGE);
        }
    }

    Region(const Region &) = delete;

    ~Region() {
        if (mapping_ != MAP_FAILED) munmap(mapping_, mapped_bytes_);
        if (!manager_) return;
        manager_->ScheduleFreeMem(charged_);
        manager_->FreeMem(charged_);
    }

    /// Returns zeroed memory, or null if the rest is too small. Only the writer may call it.
    /// - bytes: a multiple of 8, which keeps every result aligned.
    char *allocate(size_t bytes) {
        const size_t before = used();
        if (bytes > bytes_ - before) return nullptr;
        used_.store(before + bytes, std::memory_order_relaxed);
        if (manager_ && before + bytes > charged_) {
            const size_t more = before + bytes - charged_ + charge_bytes;
            manager_->ReserveMem(more);
            charged_ += more;
        }
        return start_ + before;
    }

    size_t used() const { return used_.load(std::memory_order_relaxed); }

   private:
    static constexpr size_t huge_page_bytes = 2 << 20;
    /// The manager takes a lock, so it is charged ahead.
    static constexpr size_t charge_bytes = 16 << 10;

    const std::shared_ptr<rocksdb::WriteBufferManager> manager_;
    const size_t mapped_bytes_;
    void *mapping_;
    char *start_ = nullptr;
    size_t bytes_ = 0, charged_ = 0;
    std::atomic<size_t> used_{0};
};

/// A Bloom filter of user keys, with all bits of a key in one word. One thread adds while others ask.
class KeyFilter {
   public:
    /// Without that much memory, every key may be present.
    KeyFilter(Region &region, size_t words)
        : words_(reinterpret_cast<Word *>(region.allocate(words * sizeof(Word)))),
          count_(words_ ? words : 0) {}

    size_t bytes() const { return count_ * sizeof(Word); }

    void fetch(uint64_t hash) const {
        if (count_ > 0) __builtin_prefetch(&word(hash));
    }

    /// RocksDB publishes the row's sequence number afterwards, which orders this before a lookup that may see it.
    void add(uint64_t hash) {
        if (count_ == 0) return;
        Word &bits = word(hash);
        bits.store(bits.load(std::memory_order_relaxed) | mask(hash), std::memory_order_relaxed);
    }

    bool may_contain(uint64_t hash) const {
        return count_ == 0 || (word(hash).load(std::memory_order_relaxed) & mask(hash)) == mask(hash);
    }

   private:
    using Word = std::atomic<uint64_t>;

    Word &word(uint64_t hash) const { return words_[(hash >> 32) * count_ >> 32]; }

    static uint64_t mask(uint64_t hash) {
        return uint64_t(1) << (hash & 63) | uint64_t(1) << (hash >> 6 & 63) | uint64_t(1) << (hash >> 12 & 63);
    }

    Word *const words_;
    const size_t count_;
};

}  // namespace memtable
