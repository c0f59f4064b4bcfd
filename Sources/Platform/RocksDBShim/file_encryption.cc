#include "file_encryption.h"

#include "file_checks.h"
#include "manifest.h"

#include <algorithm>
#include <cstring>
#include <vector>

using rocksdb::FileOptions;
using rocksdb::FileSystem;
using rocksdb::FSWritableFile;
using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;
using rocksdb::Status;
using Guard = std::lock_guard<std::mutex>;

namespace {

std::string name_of(const std::string &path) { return path.substr(path.find_last_of('/') + 1); }
/// The other files are CURRENT, IDENTITY, LOCK, OPTIONS and an empty write-ahead log.
bool holds_records(const std::string &path) { return has_suffix(path, ".sst") || is_manifest(path); }

bool is_gone(const std::string &path) {
    return FileSystem::Default()->FileExists(path, IOOptions(), nullptr).IsNotFound();
}

IOStatus remove_if_present(const std::string &path) {
    return is_gone(path) ? IOStatus::OK()
                         : FileSystem::Default()->DeleteFile(path, IOOptions(), nullptr);
}

IOStatus sync_directory(const std::string &path) {
    std::unique_ptr<rocksdb::FSDirectory> directory;
    IOStatus status = FileSystem::Default()->NewDirectory(path, IOOptions(), &directory, nullptr);
    return status.ok() ? directory->Fsync(IOOptions(), nullptr) : status;
}

/// An ingestion reopens its tables to sync them. A write would store clear text.
class SyncOnlyFile final : public FSWritableFile {
   public:
    explicit SyncOnlyFile(std::unique_ptr<FSWritableFile> file) : file_(std::move(file)) {}

    using FSWritableFile::Append;
    IOStatus Append(const Slice &, const IOOptions &, IODebugContext *) override {
        return IOStatus::IOError("an encrypted file cannot be reopened for writing");
    }
    IOStatus Flush(const IOOptions &, IODebugContext *) override { return IOStatus::OK(); }
    IOStatus Sync(const IOOptions &options, IODebugContext *debug) override {
        return file_->Sync(options, debug);
    }
    IOStatus Close(const IOOptions &options, IODebugContext *debug) override {
        return file_->Close(options, debug);
    }
    uint64_t GetFileSize(const IOOptions &, IODebugContext *) override { return 0; }

   private:
    const std::unique_ptr<FSWritableFile> file_;
};

}  // namespace

class FileEncryption::Files final : public rocksdb::FileSystemWrapper {
   public:
    Files(const std::shared_ptr<FileSystem> &files, FileEncryption *owner)
        : FileSystemWrapper(files), owner_(owner) {}

    const char *Name() const override { return "EncryptedFileSystem"; }

    // The wrapper forwards all calls but these two.
    Status RegisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->RegisterDbPaths(paths);
    }
    Status UnregisterDbPaths(const std::vector<std::string> &paths) override {
        return target()->UnregisterDbPaths(paths);
    }

    IOStatus NewSequentialFile(
        const std::string &path, const FileOptions &options,
        std::unique_ptr<rocksdb::FSSequentialFile> *result, IODebugContext *debug) override {
        if (!holds_records(path)) return target()->NewSequentialFile(path, options, result, debug);
        if (!is_manifest(path)) return unsupported(path);
        std::string content;
        IOStatus status = read_manifest(owner_->keys_, path, &content);
        if (status.ok()) *result = std::make_unique<LoadedFile>(std::move(content));
        return status;
    }

    IOStatus NewRandomAccessFile(
        const std::string &path, const FileOptions &options,
        std::unique_ptr<rocksdb::FSRandomAccessFile> *result, IODebugContext *) override {
        auto source = std::make_shared<FileSource>();
        IOStatus status = source->open(*target(), owner_->keys_, path, options);
        if (!status.ok()) return status;
        const std::string name = name_of(path);
        auto reader = std::make_unique<EncryptedReader>(
            std::move(source), options, [owner = owner_, name](EncryptedReader *closed) {
                Guard guard(owner->tables_mutex_);
                auto entry = owner->readers_.equal_range(name).first;
                while (entry->second != closed) ++entry;
                owner->readers_.erase(entry);
            });
        {
            Guard guard(owner_->tables_mutex_);
            owner_->readers_.emplace(name, reader.get());
        }
        *result = std::move(reader);
        return status;
    }

    IOStatus NewWritableFile(
        const std::string &path, const FileOptions &options,
        std::unique_ptr<FSWritableFile> *result, IODebugContext *debug) override {
        if (!holds_records(path)) return target()->NewWritableFile(path, options, result, debug);
        FileSink sink;
        {
            std::shared_lock<std::shared_mutex> lock(owner_->creation_);
            IOStatus status = sink.create(*target(), owner_->keys_, path, options);
            if (!status.ok()) return status;
        }
        if (!is_manifest(path)) {
            *result = std::make_unique<EncryptedWriter>(std::move(sink), [](EncryptedWriter *) {});
            return IOStatus::OK();
        }
        auto writer = std::make_unique<EncryptedWriter>(
            std::move(sink), [owner = owner_](EncryptedWriter *closed) {
                Guard guard(owner->manifest_mutex_);
                if (owner->manifest_ == closed) owner->manifest_ = nullptr;
            });
        {
            Guard guard(owner_->manifest_mutex_);
            owner_->manifest_ = writer.get();
            owner_->manifest_name_ = name_of(path);
            owner_->manifest_files_ = target();
        }
        *result = std::move(writer);
        return IOStatus::OK();
    }

    IOStatus ReopenWritableFile(
        const std::string &path, const FileOptions &options,
        std::unique_ptr<FSWritableFile> *result, IODebugContext *debug) override {
        std::unique_ptr<FSWritableFile> file;
        IOStatus status = target()->ReopenWritableFile(path, options, &file, debug);
        if (status.ok()) *result = std::make_unique<SyncOnlyFile>(std::move(file));
        return status;
    }

    IOStatus ReuseWritableFile(
        const std::string &path, const std::string &, const FileOptions &,
        std::unique_ptr<FSWritableFile> *, IODebugContext *) override {
        return unsupported(path);
    }

    IOStatus NewRandomRWFile(
        const std::string &path, const FileOptions &, std::unique_ptr<rocksdb::FSRandomRWFile> *,
        IODebugContext *) override {
        return unsupported(path);
    }

    IOStatus GetFileSize(
        const std::string &path, const IOOptions &options, uint64_t *size,
        IODebugContext *debug) override {
        if (!holds_records(path)) return target()->GetFileSize(path, options, size, debug);
        // Header and size come from the same file only if `reencrypt` cannot replace it in between.
        Guard guard(owner_->tables_mutex_);
        std::string start;
        IOStatus status = target()->GetFileSize(path, options, size, debug);
        if (status.ok()) status = read_start(path, &start);
        if (status.ok() && FileCipher::is_header(start)) *size -= std::min(*size, start.size());
        return status;
    }

    IOStatus DeleteFile(
        const std::string &path, const IOOptions &options, IODebugContext *debug) override {
        // Held open so that the blocks are freed after the lock is released.
        std::unique_ptr<rocksdb::FSRandomAccessFile> held;
        if (holds_records(path)) (void)target()->NewRandomAccessFile(path, {}, &held, debug);
        Guard guard(owner_->tables_mutex_);
        return target()->DeleteFile(path, options, debug);
    }

   private:
    static IOStatus unsupported(const std::string &path) {
        return IOStatus::NotSupported(path, "this access is not possible with encryption");
    }

    FileEncryption *const owner_;
};

std::shared_ptr<FileSystem> FileEncryption::wrap(std::shared_ptr<FileSystem> files) {
    return std::make_shared<Files>(files, this);
}

IOStatus FileEncryption::remove_leftovers() {
    std::vector<std::string> names;
    IOStatus status = FileSystem::Default()->GetChildren(directory_, IOOptions(), &names, nullptr);
    for (const std::string &name : names) {
        // RocksDB's own tools leave LOG.old.TIME.
        const bool is_log = name == "LOG" || name.rfind("LOG.old", 0) == 0;
        if (status.ok() && is_log) status = remove_if_present(directory_ + "/" + name);
    }
    return status.ok() ? remove_if_present(copy_path()) : status;
}

IOStatus FileEncryption::list_stale(
    const std::string &directory, const std::function<void(const std::string &, uint64_t)> &found) {
    // Waits for the files that are being created under an earlier key.
    { std::unique_lock<std::shared_mutex> barrier(creation_); }
    const auto files = FileSystem::Default();
    std::vector<std::string> names;
    IOStatus status = files->GetChildren(directory, IOOptions(), &names, nullptr);
    for (const std::string &name : names) {
        if (!status.ok() || !holds_records(name)) continue;
        const std::string path = directory + "/" + name;
        std::string start;
        uint64_t bytes = 0;
        status = read_start(path, &start);
        if (status.ok() && FileCipher::is_current(keys_, start)) continue;
        if (status.ok()) status = files->GetFileSize(path, IOOptions(), &bytes, nullptr);
        if (status.ok()) {
            found(path, bytes);
        } else if (is_gone(path)) {
            status = IOStatus::OK();
        }
    }
    // Makes the replacements and deletions durable that this listing relies on.
    if (status.ok()) status = sync_directory(directory);
    return is_gone(directory) ? IOStatus::OK() : status;
}

IOStatus FileEncryption::reencrypt(
    const std::string &name, const std::function<bool(size_t)> &proceed) {
    IOStatus status = is_manifest(name) ? reencrypt_manifest(name) : reencrypt_table(name, proceed);
    IOStatus removed = remove_if_present(copy_path());
    return status.ok() || is_gone(directory_ + "/" + name) ? removed : status;
}

IOStatus FileEncryption::reencrypt_table(
    const std::string &name, const std::function<bool(size_t)> &proceed) {
    const std::string path = directory_ + "/" + name;
    FileSystem &files = *FileSystem::Default();
    FileSource source;
    FileSink copy;
    IOStatus status = source.open(files, keys_, path, FileOptions());
    if (status.ok()) status = copy.create(files, keys_, copy_path(), FileOptions());
    std::vector<char> buffer(1 << 20);
    while (status.ok()) {
        const uint64_t offset = copy.size;
        Slice piece;
        status = source.read(offset, buffer.size(), &piece, buffer.data());
        if (!status.ok() || piece.empty()) break;
        status = copy.append(piece);
        // Starts the write-back, so that the final sync does not hold up the Raft log's.
        if (status.ok()) status = copy.file->RangeSync(offset, piece.size(), IOOptions(), nullptr);
        if (status.ok() && !proceed(piece.size())) return status;
    }
    if (status.ok()) status = copy.file->Sync(IOOptions(), nullptr);
    if (status.ok()) status = copy.file->Close(IOOptions(), nullptr);
    if (!status.ok()) return status;

    Guard guard(tables_mutex_);
    if (is_gone(path)) return status;
    status = files.RenameFile(copy_path(), path, IOOptions(), nullptr);
    // An open reader would keep the old file's blocks allocated.
    const auto [first, end] = readers_.equal_range(name);
    for (auto entry = first; status.ok() && entry != end; ++entry) entry->second->reopen(keys_, path);
    return status;
}

IOStatus FileEncryption::reencrypt_manifest(const std::string &name) {
    Guard guard(manifest_mutex_);
    if (!manifest_ || manifest_name_ != name) return IOStatus::OK();
    const std::string path = directory_ + "/" + name;
    return manifest_->exclusively([&](FileSink &sink) {
        std::string content;
        FileSink copy;
        IOStatus status = sink.failure;
        if (status.ok()) status = read_manifest(keys_, path, &content);
        if (status.ok() && content.size() != sink.size) {
            status = IOStatus::Corruption(path, "its size is not what was written");
        }
        if (status.ok()) status = copy.create(*manifest_files_, keys_, copy_path(), FileOptions());
        if (status.ok()) status = copy.append(content);
        if (status.ok()) status = copy.file->Sync(IOOptions(), nullptr);
        if (status.ok()) status = manifest_files_->RenameFile(copy_path(), path, IOOptions(), nullptr);
        if (!status.ok()) return status;
        sink = std::move(copy);
        // Until the name is durable, a crash could bring back the old file without later changes.
        sink.failure = sync_directory(directory_);
        return sink.failure;
    });
}
