#include "page_cache_files.h"

#include "memory_only.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

namespace {

/// RocksDB's own file does not reveal its descriptor.
class PageCacheFile final : public rocksdb::FSRandomAccessFile {
   public:
    PageCacheFile(int descriptor, std::string path) : descriptor_(descriptor), path_(std::move(path)) {}
    ~PageCacheFile() override { close(descriptor_); }

    IOStatus Read(
        uint64_t offset, size_t count, const IOOptions &, rocksdb::Slice *result, char *scratch,
        IODebugContext *) const override {
        *result = rocksdb::Slice(scratch, 0);
        size_t done = 0;
        if (MemoryOnly::is_active()) {
            // An ordinary read reports any error later. Some file systems refuse the flag.
            const iovec buffer{scratch, count};
            if (!MemoryOnly::charge_file_read(count)
                || preadv2(descriptor_, &buffer, 1, off_t(offset), RWF_NOWAIT) != ssize_t(count)) {
                return MemoryOnly::give_up();
            }
            done = count;
        }
        while (done < count) {
            const ssize_t got = pread(descriptor_, scratch + done, count - done, off_t(offset + done));
            if (got == 0) break;
            if (got > 0) {
                done += size_t(got);
            } else if (const int error = errno; error != EINTR) {
                return failure("pread", offset, count, error);
            }
        }
        *result = rocksdb::Slice(scratch, done);
        return IOStatus::OK();
    }

    IOStatus Prefetch(uint64_t offset, size_t count, const IOOptions &, IODebugContext *) override {
        if (readahead(descriptor_, off_t(offset), count) == 0) return IOStatus::OK();
        return failure("prefetching", offset, count, errno);
    }

    void Hint(AccessPattern pattern) override {
        // In the order of `AccessPattern`.
        constexpr int advice[] = {
            POSIX_FADV_NORMAL, POSIX_FADV_RANDOM, POSIX_FADV_SEQUENTIAL, POSIX_FADV_WILLNEED,
            POSIX_FADV_DONTNEED};
        (void)posix_fadvise(descriptor_, 0, 0, advice[pattern]);
    }

   private:
    /// Has RocksDB's wording.
    IOStatus failure(const std::string &action, uint64_t offset, size_t count, int error) const {
        return IOStatus::IOError(
            "While " + action + " offset " + std::to_string(offset) + " len " + std::to_string(count) + ": " + path_,
            std::generic_category().message(error));
    }

    const int descriptor_;
    const std::string path_;
};

class PageCacheFileSystem final : public rocksdb::FileSystemWrapper {
   public:
    PageCacheFileSystem() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}

    const char *Name() const override { return "PageCacheFileSystem"; }

    // The wrapper forwards all calls but these two.
    rocksdb::Status RegisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->RegisterDbPaths(paths);
    }
    rocksdb::Status UnregisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->UnregisterDbPaths(paths);
    }

    IOStatus NewRandomAccessFile(
        const std::string &path, const rocksdb::FileOptions &options,
        std::unique_ptr<rocksdb::FSRandomAccessFile> *result, IODebugContext *debug) override {
        if (options.use_direct_reads) return target()->NewRandomAccessFile(path, options, result, debug);
        const int descriptor = TEMP_FAILURE_RETRY(open(path.c_str(), O_RDONLY | O_CLOEXEC));
        if (descriptor < 0) {
            const int error = errno;
            const std::string action = "While open a file for random read: " + path;
            const std::string reason = std::generic_category().message(error);
            return error == ENOENT ? IOStatus::PathNotFound(action, reason) : IOStatus::IOError(action, reason);
        }
        *result = std::make_unique<PageCacheFile>(descriptor, path);
        return IOStatus::OK();
    }
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> page_cache_file_system() {
    return std::make_shared<PageCacheFileSystem>();
}
