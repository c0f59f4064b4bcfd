// The state behind a database handle, shared by the files that implement rocksdb_shim.h.
#pragma once

#include "file_encryption.h"
#include "file_room.h"
#include "level0_limits.h"
#include "lookup_cache.h"
#include "rocksdb_shim.h"
#include "table_cuts.h"
#include "view_masks.h"
#include "write_pacer.h"

#include <rocksdb/db.h>
#include <rocksdb/listener.h>

#include <array>
#include <atomic>
#include <cstring>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <vector>

/// Keeps the first background error, and forbids RocksDB to recover from it: left alone it resumes
/// some seconds after a full disk has room again, and after an error that it calls soft it never
/// stops taking writes. Here the owner reopens, which is one way out instead of three.
class BackgroundErrors final : public rocksdb::EventListener {
   public:
    void OnBackgroundError(rocksdb::BackgroundErrorReason, rocksdb::Status *error) override {
        std::lock_guard<std::mutex> guard(mutex_);
        if (first_.ok()) first_ = *error;
    }

    void OnErrorRecoveryBegin(
        rocksdb::BackgroundErrorReason, rocksdb::Status, bool *auto_recovery) override {
        *auto_recovery = false;
    }

    rocksdb::Status first() {
        std::lock_guard<std::mutex> guard(mutex_);
        return first_;
    }

   private:
    std::mutex mutex_;
    rocksdb::Status first_;
};

/// Shared by writes, and exclusive during an ingestion. glibc's `shared_mutex` alone would let overlapping
/// writes keep an ingestion waiting forever.
class WriteGate {
   public:
    std::shared_lock<std::shared_mutex> share() {
        std::lock_guard<std::mutex> turn(turnstile_);
        return std::shared_lock(mutex_);
    }

    std::unique_lock<std::shared_mutex> block() {
        std::lock_guard<std::mutex> turn(turnstile_);
        return std::unique_lock(mutex_);
    }

   private:
    std::mutex turnstile_;
    std::shared_mutex mutex_;
};

/// A set of handles that seldom allocates. Each handle keeps its index in `open_index`.
template <typename Handle>
class OpenHandles {
   public:
    void insert(Handle *handle) {
        handle->open_index = handles_.size();
        handles_.push_back(handle);
    }

    /// Does nothing if `clear` has removed the handle.
    void erase(Handle *handle) {
        const size_t index = handle->open_index;
        if (index >= handles_.size() || handles_[index] != handle) return;
        handles_[index] = handles_.back();
        handles_[index]->open_index = index;
        handles_.pop_back();
    }

    void clear() { handles_.clear(); }
    auto begin() const { return handles_.begin(); }
    auto end() const { return handles_.end(); }

   private:
    std::vector<Handle *> handles_;
};

/// Open views and iterators, which `close` must release.
struct Readers {
    std::mutex mutex;
    OpenHandles<rocksdb_shim_view> views;
    OpenHandles<rocksdb_shim_iterator> iterators;
};

struct rocksdb_shim_db {
    /// Null without encryption. Declared first, so that it outlives every file.
    std::unique_ptr<FileEncryption> encryption;
    /// For files outside the database's own work: it encrypts, but neither guards scans nor asks for room.
    std::unique_ptr<rocksdb::Env> side_env;
    /// Null when nobody is asked for room. The database uses the environment to its end.
    std::shared_ptr<FileRoom> room;
    std::unique_ptr<rocksdb::Env> env;
    std::unique_ptr<rocksdb::DB> db;
    std::shared_ptr<BackgroundErrors> errors;
    std::shared_ptr<rocksdb::Statistics> statistics;
    std::shared_ptr<TableCuts> cuts;
    std::unique_ptr<Level0Limits> level0;
    std::unique_ptr<WritePacer> pacer;
    WriteGate writes;
    ViewMasks masks;
    /// One ingestion at a time.
    std::mutex ingestion;
    /// Calls of `rocksdb_shim_compact_range` that have not returned.
    std::atomic<int> manual_compactions{0};
    std::atomic<bool> is_compaction_cancelled{false};
    /// Threads take these in turn, so that they seldom share a lock.
    std::array<Readers, 64> readers;
    std::shared_ptr<LookupCache> lookups;

    /// Returns when all memtables are durable.
    rocksdb::Status flush() {
        rocksdb::FlushOptions options;
        options.allow_write_stall = true;
        const rocksdb::Status earlier = errors->first();
        return earlier.ok() ? db->Flush(options) : earlier;
    }
};

/// The lowest `ViewMasks` epoch that a view has, or will have.
uint64_t oldest_view_epoch(rocksdb_shim_db &db);

/// Ends every view and iterator. Their handles stay valid for the `..._free` calls.
void release_readers(rocksdb_shim_db &db);

inline rocksdb::Slice slice(const void *bytes, size_t count) {
    return bytes ? rocksdb::Slice(static_cast<const char *>(bytes), count) : rocksdb::Slice();
}

inline rocksdb_shim_status make_status(const rocksdb::Status &status) {
    if (status.ok()) return rocksdb_shim_status{0, 0, 0, nullptr};
    return rocksdb_shim_status{
        static_cast<uint8_t>(status.code()),
        static_cast<uint8_t>(status.subcode()),
        static_cast<uint8_t>(status.severity()),
        strdup(status.ToString().c_str()),
    };
}
