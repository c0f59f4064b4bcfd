#include "guarded_files.h"

#include "scan_guard.h"

#include <string>
#include <utility>
#include <vector>

using rocksdb::FSRandomAccessFile;
using rocksdb::IODebugContext;
using rocksdb::IOStatus;
using rocksdb::Status;

namespace {

class GuardedFile final : public rocksdb::FSRandomAccessFileOwnerWrapper {
   public:
    GuardedFile(std::unique_ptr<FSRandomAccessFile> &&file, std::string path)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), path_(std::move(path)) {}

    IOStatus Read(
        uint64_t offset, size_t count, const rocksdb::IOOptions &options, rocksdb::Slice *result,
        char *scratch, IODebugContext *debug) const override {
        IOStatus status = target()->Read(offset, count, options, result, scratch, debug);
        if (ScanGuard *guard = ScanGuard::active()) {
            guard->file_read(path_, offset);
            if (!status.ok()) guard->fail(status);
        }
        return status;
    }

   private:
    const std::string path_;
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

    IOStatus NewRandomAccessFile(
        const std::string &path, const rocksdb::FileOptions &options,
        std::unique_ptr<FSRandomAccessFile> *result, IODebugContext *debug) override {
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
