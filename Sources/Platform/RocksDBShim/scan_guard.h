// Detects read failures that RocksDB's iterators do not report.
#pragma once

#include <rocksdb/options.h>
#include <rocksdb/status.h>

#include <cstdint>
#include <string>

/// Observes the table reads made by one iterator and keeps the first that failed.
///
/// In RocksDB 7.8.3 `MergingIterator` loses the error of a child iterator when it crosses a table boundary
/// below level 0, when it skips a key under a range tombstone, and when it seeks past a tombstone. It drops
/// the child and continues with status OK (fixed in 8.7). No public API exposes the children, so the guard
/// uses the hooks around them:
///
/// - A block load starts with a miss in the block cache and, only if it succeeds, ends with an insert: of the
///   block, or of a placeholder when `fill_cache` is off (`BlockBasedTable::NewDataBlockIterator`).
/// - Opening a table starts with opening its file and, only if it succeeds, ends with a call of
///   `ReadOptions::table_filter` (`TableCache::NewIterator`).
/// - The file system reports I/O errors directly.
///
/// All of these run on the thread that moves the iterator, as long as `async_io` is off.
class ScanGuard {
   public:
    /// Installs the hook that `options` must have for a guarded iterator.
    static void prepare(rocksdb::ReadOptions &options);

    /// The guard whose `run` is in progress on this thread, or null.
    static ScanGuard *active() { return active_; }

    /// Runs one operation of the iterator, including its creation.
    template <typename Operation>
    void run(Operation operation) {
        active_ = this;
        operation();
        active_ = nullptr;
        check_block();
        check_table();
    }

    /// The first failure. It is permanent: RocksDB remembers a failed block without loading it again, so
    /// a later seek could lose the same error unobserved.
    const rocksdb::Status &status() const { return status_; }

    void block_missed();
    void block_loaded() { is_loading_block_ = false; }
    void table_opening(const std::string &path);
    void file_read(const std::string &path, uint64_t offset);
    void fail(const rocksdb::Status &status);

   private:
    void check_block();
    void check_table();

    static inline thread_local ScanGuard *active_ = nullptr;

    rocksdb::Status status_;
    bool is_loading_block_ = false;
    bool is_opening_table_ = false;
    /// The file that was accessed last, for the error message.
    std::string path_;
    uint64_t offset_ = 0;
};
