#include "file_room.h"

#include <cerrno>
#include <chrono>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

using rocksdb::FileOptions;
using rocksdb::FSWritableFile;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;
using rocksdb::Status;

bool FileRoom::is_lack(const IOStatus &status) {
    if (status.IsNoSpace()) return true;
    // RocksDB has no code for a quota that is used up.
    static const std::string quota = std::generic_category().message(EDQUOT);
    return status.IsIOError() && status.ToString().find(quota) != std::string::npos;
}

bool FileRoom::holds_up_writes() const {
    rocksdb::DB *db = db_;
    return db && is_write_stalled(*db);
}

bool is_write_stalled(rocksdb::DB &db) {
    uint64_t is_stopped = 0, delayed_rate = 0;
    db.GetIntProperty(rocksdb::DB::Properties::kIsWriteStopped, &is_stopped);
    db.GetIntProperty(rocksdb::DB::Properties::kActualDelayedWriteRate, &delayed_rate);
    return is_stopped > 0 || delayed_rate > 0;
}

bool FileRoom::wait(int earlier) {
    // Merging begins before RocksDB has told whether the database could be opened, and if not, RocksDB
    // waits for it: for ever, if that waited for ever.
    const bool is_opening = !db_;
    if (has_ended_ || (is_opening && earlier >= 100)) return false;
    ++waiting_;
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    --waiting_;
    return true;
}

namespace {

/// Appends at a place that it knows. A write that met the end of the space has written a part, and the
/// same bytes at the same place are whole afterwards; appended once more they would follow that part.
class RoomyFile final : public rocksdb::FSWritableFileOwnerWrapper {
   public:
    RoomyFile(std::unique_ptr<FSWritableFile> &&file, std::shared_ptr<FileRoom> room)
        : FSWritableFileOwnerWrapper(std::move(file)), room_(std::move(room)) {}

    IOStatus Append(const Slice &data, const IOOptions &options, IODebugContext *debug) override {
        // Merging tables gives space back in the end, and takes it until then. It can wait, unless it is
        // what writes wait for: a file that is begun then has a higher priority.
        const bool can_wait = GetIOPriority() == rocksdb::Env::IO_LOW;
        IOStatus status = room_->attempt(data.size(), can_wait, [&] {
            return target()->PositionedAppend(data, size_, options, debug);
        });
        if (status.ok()) size_ += data.size();
        return status;
    }

    IOStatus Append(
        const Slice &data, const IOOptions &options, const rocksdb::DataVerificationInfo &,
        IODebugContext *debug) override {
        // Checksums are handed over only where `checksum_handoff_file_types` asks for it.
        return Append(data, options, debug);
    }

    IOStatus Truncate(uint64_t size, const IOOptions &options, IODebugContext *debug) override {
        IOStatus status = target()->Truncate(size, options, debug);
        if (status.ok()) size_ = size;
        return status;
    }

   private:
    const std::shared_ptr<FileRoom> room_;
    uint64_t size_ = 0;
};

/// What a directory needs for another name. A call that fails has changed nothing.
constexpr size_t name_bytes = 4096;

class RoomyFileSystem final : public rocksdb::FileSystemWrapper {
   public:
    RoomyFileSystem(std::shared_ptr<rocksdb::FileSystem> files, std::shared_ptr<FileRoom> room)
        : FileSystemWrapper(std::move(files)), room_(std::move(room)) {}

    static const char *kClassName() { return "RoomyFileSystem"; }
    const char *Name() const override { return kClassName(); }

    // The wrapper forwards all calls but these two.
    Status RegisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->RegisterDbPaths(paths);
    }
    Status UnregisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->UnregisterDbPaths(paths);
    }

    /// Files that are opened again, or used again under another name, are those of write-ahead logs:
    /// there are none.
    IOStatus NewWritableFile(
        const std::string &path, const FileOptions &options,
        std::unique_ptr<FSWritableFile> *result, IODebugContext *debug) override {
        std::unique_ptr<FSWritableFile> file;
        IOStatus status = room_->attempt(name_bytes, false, [&] {
            return target()->NewWritableFile(path, options, &file, debug);
        });
        if (!status.ok()) return status;
        // Direct writes are aligned, and have their places already.
        if (file->use_direct_io()) {
            *result = std::move(file);
        } else {
            result->reset(new RoomyFile(std::move(file), room_));
        }
        return status;
    }

    IOStatus RenameFile(
        const std::string &from, const std::string &to, const IOOptions &options,
        IODebugContext *debug) override {
        return room_->attempt(name_bytes, false, [&] {
            return target()->RenameFile(from, to, options, debug);
        });
    }

    IOStatus LinkFile(
        const std::string &from, const std::string &to, const IOOptions &options,
        IODebugContext *debug) override {
        return room_->attempt(name_bytes, false, [&] {
            return target()->LinkFile(from, to, options, debug);
        });
    }

   private:
    const std::shared_ptr<FileRoom> room_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> make_roomy_file_system(
    std::shared_ptr<rocksdb::FileSystem> files, std::shared_ptr<FileRoom> room) {
    return std::make_shared<RoomyFileSystem>(std::move(files), std::move(room));
}
