#pragma once

#include "lookup_cache.h"

#include <rocksdb/memtablerep.h>
#include <rocksdb/options.h>

#include <algorithm>
#include <memory>
#include <string>

/// The keys of a batch's puts and deletions, in its order. A memtable that knows them searches for several at once,
/// so that their cache misses overlap. It checks each result, so wrong or missing keys only cost time.
class UpcomingKeys {
   public:
    explicit UpcomingKeys(size_t batch_bytes) { keys_.reserve(std::min(batch_bytes, reserved_bytes_max)); }

    void add(const rocksdb::Slice &key);

    /// While it exists, memtables expect this thread to insert the keys.
    class Announcement {
       public:
        explicit Announcement(const UpcomingKeys &keys);
        Announcement(const Announcement &) = delete;
        ~Announcement();
    };

   private:
    /// Further keys are left out.
    static constexpr size_t bytes_max = 1 << 20;
    static constexpr size_t reserved_bytes_max = 8 << 10;

    /// For each key, a 32-bit length and an internal key with the highest sequence number.
    std::string keys_;
};

/// Makes memtables that find the place of a row far sooner than RocksDB's skip list, as Debian builds it
/// (docs/decisions/0011-a-memtable-of-our-own.md).
///
/// They take one writer at a time, so `allow_concurrent_memtable_write` must be off, and any number of
/// readers beside it. Keys are in the order of `rocksdb::BytewiseComparator`, without timestamps.
///
/// - options: its `write_buffer_size` and `write_buffer_manager` must be set already.
/// - lookups: is notified of every row; may be null.
std::shared_ptr<rocksdb::MemTableRepFactory> make_memtable_factory(
    const rocksdb::Options &options, std::shared_ptr<LookupCache> lookups = nullptr);
