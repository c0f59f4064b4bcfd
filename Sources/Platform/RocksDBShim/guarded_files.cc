#include "guarded_files.h"

#include "disk_wait.h"
#include "manifest.h"
#include "memory_only.h"
#include "scan_guard.h"

#include <rocksdb/version.h>

#include <atomic>
#include <cstring>
#include <string>
#include <utility>
#include <vector>

using rocksdb::FSRandomAccessFile;
using rocksdb::IODebugContext;
using rocksdb::IOStatus;
using rocksdb::Status;

namespace {

/// Fails an access during a memory-only attempt. The guard keeps its first failure, so it reports no corruption.
IOStatus refuse_access() {
    IOStatus status = MemoryOnly::give_up();
    if (ScanGuard *guard = ScanGuard::active()) guard->fail(status);
    return status;
}

class GuardedFile final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    GuardedFile(std::unique_ptr<FSRandomAccessFile> &&file, std::string path)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), path_(std::move(path)) {}

    IOStatus Read(
        uint64_t offset, size_t count, const rocksdb::IOOptions &options, rocksdb::Slice *result,
        char *scratch, IODebugContext *debug) const override {
        // Any other file reads from the page cache only (page_cache_files.h).
        if (MemoryOnly::is_active() && use_direct_io()) {
            *result = rocksdb::Slice();
            return refuse_access();
        }
        const DiskWait wait(count);
        IOStatus status = target()->Read(offset, count, options, result, scratch, debug);
        // If the file was truncated, an earlier block that is left in a readahead buffer must not pass for the
        // missing one: a block's checksum does not cover its offset.
        if (status.ok() && scratch) memset(scratch + result->size(), 0, count - result->size());
        if (ScanGuard *guard = ScanGuard::active()) {
            guard->file_read(path_, offset);
            if (!status.ok()) guard->fail(status);
        }
        return status;
    }

    /// Makes RocksDB read ahead into its own buffer, as with direct reads. A long scan then makes one read for
    /// many blocks, and does not depend on the kernel's readahead or on room in its page cache.
    IOStatus Prefetch(
        uint64_t offset, size_t count, const rocksdb::IOOptions &options,
        IODebugContext *debug) override {
        // The first call is for the file's tail, and stays a hint: an unreadable data block there must not keep
        // the table from opening.
        if (MemoryOnly::is_active() || has_prefetched_.exchange(true)) return IOStatus::NotSupported();
        return target()->Prefetch(offset, count, options, debug);
    }

   private:
    const std::string path_;
    std::atomic<bool> has_prefetched_{false};
};

class GuardedFileSystem final : public rocksdb::FileSystemWrapper {
   public:
    using FileSystemWrapper::FileSystemWrapper;

    const char *Name() const override { return "GuardedFileSystem"; }

    // The wrapper forwards all calls but these two.
    Status RegisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->RegisterDbPaths(paths);
    }
    Status UnregisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->UnregisterDbPaths(paths);
    }

    /// Before 9.5, a write error while switching to a new MANIFEST makes RocksDB delete the one in use
    /// (facebook/rocksdb#12865).
    IOStatus DeleteFile(
        const std::string &path, const rocksdb::IOOptions &options, IODebugContext *debug) override {
        if (is_manifest(path)) {
            const size_t name = path.rfind('/') + 1;
            std::string current;
            IOStatus status = rocksdb::ReadFileToString(target(), path.substr(0, name) + "CURRENT", &current);
            if (!status.ok() && !status.IsPathNotFound()) return status;
            if (current == path.substr(name) + "\n") return IOStatus::IOError("CURRENT names", path);
        }
        return target()->DeleteFile(path, options, debug);
    }

    IOStatus NewSequentialFile(
        const std::string &path, const rocksdb::FileOptions &options,
        std::unique_ptr<rocksdb::FSSequentialFile> *result, IODebugContext *debug) override {
        if (ROCKSDB_MAJOR >= 9 || !is_manifest(path)) {
            return target()->NewSequentialFile(path, options, result, debug);
        }
        std::string content;
        IOStatus status = rocksdb::ReadFileToString(target(), path, &content);
        if (!status.ok()) return status;
        replace_unknown_key_types(content);
        *result = std::make_unique<LoadedFile>(std::move(content));
        return status;
    }

    IOStatus NewRandomAccessFile(
        const std::string &path, const rocksdb::FileOptions &options,
        std::unique_ptr<FSRandomAccessFile> *result, IODebugContext *debug) override {
        if (MemoryOnly::is_active()) return refuse_access();
        std::unique_ptr<FSRandomAccessFile> file;
        IOStatus status = target()->NewRandomAccessFile(path, options, &file, debug);
        if (ScanGuard *guard = ScanGuard::active()) {
            guard->table_opening(path);
            if (!status.ok()) guard->fail(status);
        }
        if (status.ok()) *result = std::make_unique<GuardedFile>(std::move(file), path);
        return status;
    }
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> make_guarded_file_system(
    const std::shared_ptr<rocksdb::FileSystem> &files) {
    return std::make_shared<GuardedFileSystem>(files);
}
