#pragma once

#include "rocksdb_shim.h"

#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/file_system.h>

#include <atomic>
#include <memory>

/// Whether RocksDB slows or stops writes.
bool is_write_stalled(rocksdb::DB &db);

/// Gets room for the database's files when the disk is full, so that RocksDB does not hear of it: its
/// first failed write would end all writes until the database is opened again.
class FileRoom {
   public:
    explicit FileRoom(const rocksdb_shim_room &source) : source_(source) {}

    /// The database has been opened; until it is closed it says who waits for whom.
    void serve(rocksdb::DB *db) { db_ = db; }

    /// Makes the call again while it fails for want of space and there is more to be had. One that
    /// failed must have left nothing behind that the next one minds.
    /// - can_wait: what does not get any waits until some is there, until `end_waiting`, or until
    ///   writes wait for it: then it is as urgent as they are.
    template <typename Attempt>
    rocksdb::IOStatus attempt(size_t bytes, bool can_wait, Attempt call) {
        int waits = 0;
        while (true) {
            rocksdb::IOStatus status = call();
            if (status.ok() || !is_lack(status)) return status;
            const bool is_urgent = !can_wait || holds_up_writes();
            if (source_.make(source_.context, bytes, is_urgent)) continue;
            // Another thread may have released the last of the reserve since the call failed.
            if (is_urgent || !wait(waits++)) return call();
        }
    }

    /// From now on nothing waits: the database is being closed.
    void end_waiting() { has_ended_ = true; }

    /// Whether anything waits now, but for the moment in which it looks again.
    bool is_waiting() const { return waiting_ > 0; }

   private:
    static bool is_lack(const rocksdb::IOStatus &status);
    /// Not to be called with the database's own lock, which no merge holds while it writes.
    bool holds_up_writes() const;
    /// Returns false when there is nothing to be waited for any more.
    /// - earlier: how often the same call has waited.
    bool wait(int earlier);

    const rocksdb_shim_room source_;
    /// Null while it is being opened.
    std::atomic<rocksdb::DB *> db_{nullptr};
    std::atomic<bool> has_ended_{false};
    std::atomic<int> waiting_{0};
};

/// Wraps `files` so that a write which finds the disk full asks `room` for free space.
std::shared_ptr<rocksdb::FileSystem> make_roomy_file_system(
    std::shared_ptr<rocksdb::FileSystem> files, std::shared_ptr<FileRoom> room);
