// Keeps a thread's reads away from the disk (MemoryOnlyReads.swift).
#pragma once

#include <rocksdb/io_status.h>

#include <cstddef>
#include <cstdint>

/// The calling thread's attempt to read from memtables, cached blocks and the page cache only, within a budget.
///
/// The file system refuses the thread's other reads, because RocksDB 7.8's own `kBlockCacheTier` can hide a miss. For a
/// table that is not open, `TableCache::Get` reports success without a value, and `MergingIterator` can lose the
/// error without any call that `ScanGuard` observes.
///
/// Invariant: once an attempt is given up, each further operation of the attempt fails.
class MemoryOnly {
   public:
    /// Deleted or superseded rows that one move of an iterator may pass.
    static constexpr uint64_t skipped_rows_max = 1000;

    static void begin(int64_t operations, int64_t bytes) { state_ = {true, false, operations, bytes}; }

    /// Returns whether the attempt was completed.
    static bool end() {
        const bool is_complete = !state_.is_given_up;
        state_ = {};
        return is_complete;
    }

    static bool is_active() { return state_.is_active; }

    /// Returns whether the thread may go on, which it always may outside an attempt.
    static bool charge(int64_t operations, size_t bytes) {
        State &state = state_;
        if (!state.is_active) return true;
        state.operations -= operations;
        state.bytes -= static_cast<int64_t>(bytes);
        if (state.operations < 0 || state.bytes < 0) state.is_given_up = true;
        return !state.is_given_up;
    }

    /// As `charge`, for a read from the page cache, whose block must then be decrypted and decompressed.
    static bool charge_file_read(size_t bytes) {
        return bytes <= file_read_bytes_max && charge(file_read_operations, 0);
    }

    /// Only during an attempt. Returns the status for the operation that cannot be done.
    static rocksdb::IOStatus give_up() {
        state_.is_given_up = true;
        return rocksdb::IOStatus::IOError("the read needs the disk, or exceeds its budget");
    }

   private:
    static constexpr int64_t file_read_operations = 16;
    static constexpr size_t file_read_bytes_max = 64 << 10;

    struct State {
        bool is_active, is_given_up;
        int64_t operations, bytes;
    };
    static inline thread_local State state_{};
};
