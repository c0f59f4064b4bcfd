// The back-pressure of level 0 on flushes, ingestions and writes.
#pragma once

#include "rocksdb_shim.h"

#include <rocksdb/options.h>

#include <atomic>
#include <mutex>

/// RocksDB slows and stops writes by the number of files in level 0. The files of one ingestion do not overlap,
/// so a lookup reads only one of them: while there are many, the limits are raised by their number.
class Level0Limits {
   public:
    /// The ordinary limits leave room for this many ingested files.
    static constexpr int ingested_files_ordinary = 16;

    /// Allows for the files that an earlier run has left.
    explicit Level0Limits(rocksdb_shim_db &db);

    /// These wait while another memtable or table would slow writes down. RocksDB does so without
    /// `allow_write_stall`, but would also wait for a compaction that itself waits for free space, and with it the
    /// caller, who may want to free some by truncating the log.
    void wait_before_flush() const;
    void wait_before_ingestion() const;

    /// Stops RocksDB from starting compactions, and from limiting level 0, until `resume`.
    rocksdb::Status pause();
    /// Also allows for the files that were ingested meanwhile.
    rocksdb::Status resume();

    /// Lowers the limits again once level 0 is short. Cheap enough for each write.
    void review();

    /// Raises the number of files that start a compaction, and the limits with it. RocksDB ranks level 0 by its files
    /// over that number. With a backlog it would always pick level 0, and rewrite a next level that only grows.
    void defer_compaction(bool is_deferred);

   private:
    /// Below `ingested_files_ordinary`, so that level 0 is compacted before an ingestion has to wait.
    static constexpr int deferred_files = 12;

    void wait(bool is_ingestion) const;
    int files() const;
    int allowance_needed() const;
    rocksdb::Status allow(int files);

    rocksdb_shim_db &db_;
    /// As the database was opened.
    const rocksdb::Options options_;
    /// Serializes changes of the options.
    std::mutex mutex_;
    bool is_paused_ = false;
    std::atomic<int> allowance_{0};
    std::atomic<int> deferral_{0};
};
