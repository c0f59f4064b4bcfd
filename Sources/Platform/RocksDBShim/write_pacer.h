// The back-pressure of a compaction backlog on writes (docs/formats/storage-engine.md#write-pacing).
#pragma once

#include "rocksdb_shim.h"

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>

/// Slows writes while too much data awaits compaction. The limits on level 0 do not: they count files, which
/// RocksDB merges within that level when it is behind.
class WritePacer {
   public:
    explicit WritePacer(rocksdb_shim_db &db);

    /// Sleeps in proportion to `bytes`, for a second at most, and counts that time as a write stall.
    void wait_before_write(size_t bytes);

    /// As of the latest write. It begins before writes are slowed, and lasts until the backlog is nearly gone.
    bool is_behind() const { return is_behind_; }

   private:
    using Clock = std::chrono::steady_clock;
    using Seconds = std::chrono::duration<double>;

    Seconds delay(size_t bytes);
    /// The bytes beyond the allowed backlog, as a multiple of it. Also updates `is_behind_`.
    double measure_excess();

    rocksdb_shim_db &db_;
    /// The backlog that even an empty database may have.
    const uint64_t allowed_bytes_min_;
    std::mutex mutex_;
    Clock::time_point next_measurement_;
    uint64_t unmeasured_bytes_ = 0;
    double excess_ = 0;
    std::atomic<bool> is_behind_{false};
    /// Since there was last no excess.
    uint64_t written_bytes_ = 0;
};
