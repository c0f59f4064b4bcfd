// The open files of `FileEncryption`. Offsets and sizes are those of the content, without the header.
#pragma once

#include "file_cipher.h"

#include <rocksdb/file_system.h>

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <string>

/// A file that is open for reading, encrypted or not.
struct FileSource {
    std::unique_ptr<rocksdb::FSRandomAccessFile> file;
    FileCipher cipher;

    rocksdb::IOStatus open(
        rocksdb::FileSystem &files, const rocksdb_shim_keys &keys, const std::string &path,
        const rocksdb::FileOptions &options);
    rocksdb::IOStatus read(
        uint64_t offset, size_t count, rocksdb::Slice *result, char *scratch) const;
};

/// A new encrypted file. It can only be appended to, and not after a failed write, so no counter
/// value encrypts two different blocks.
struct FileSink {
    std::unique_ptr<rocksdb::FSWritableFile> file;
    FileCipher cipher;
    uint64_t size = 0;
    rocksdb::IOStatus failure;

    /// Replaces any file of that name, and writes the header.
    rocksdb::IOStatus create(
        rocksdb::FileSystem &files, const rocksdb_shim_keys &keys, const std::string &path,
        const rocksdb::FileOptions &options);
    rocksdb::IOStatus append(const rocksdb::Slice &data);
};

/// The first `FileCipher::header_bytes` of a file, or all of a shorter one.
rocksdb::IOStatus read_start(const std::string &path, std::string *start);

/// The whole content of a MANIFEST. Zeroed stretches read as zeroes, as they do without encryption.
rocksdb::IOStatus read_manifest(
    const rocksdb_shim_keys &keys, const std::string &path, std::string *content);

/// A table that RocksDB reads. `reopen` switches it to a re-encrypted copy.
class EncryptedReader final : public rocksdb::FSRandomAccessFile {
   public:
    /// - closing: called by the destructor.
    EncryptedReader(
        std::shared_ptr<const FileSource> source, const rocksdb::FileOptions &options,
        std::function<void(EncryptedReader *)> closing)
        : source_(std::move(source)), options_(options), closing_(std::move(closing)) {}
    ~EncryptedReader() override { closing_(this); }

    /// After a failure it keeps reading the replaced file, which has the same content.
    void reopen(const rocksdb_shim_keys &keys, const std::string &path);

    rocksdb::IOStatus Read(
        uint64_t offset, size_t count, const rocksdb::IOOptions &, rocksdb::Slice *result,
        char *scratch, rocksdb::IODebugContext *) const override;
    rocksdb::IOStatus Prefetch(
        uint64_t offset, size_t count, const rocksdb::IOOptions &options,
        rocksdb::IODebugContext *debug) override;
    void Hint(AccessPattern pattern) override;
    bool use_direct_io() const override { return source()->file->use_direct_io(); }
    size_t GetRequiredBufferAlignment() const override {
        return source()->file->GetRequiredBufferAlignment();
    }

   private:
    std::shared_ptr<const FileSource> source() const { return std::atomic_load(&source_); }

    std::shared_ptr<const FileSource> source_;
    std::atomic<AccessPattern> pattern_{kNormal};
    const rocksdb::FileOptions options_;
    const std::function<void(EncryptedReader *)> closing_;
};

/// A table or MANIFEST that RocksDB writes.
class EncryptedWriter final : public rocksdb::FSWritableFile {
   public:
    using IOStatus = rocksdb::IOStatus;
    using Options = const rocksdb::IOOptions &;
    using Debug = rocksdb::IODebugContext *;

    /// - closing: called by the destructor.
    EncryptedWriter(FileSink sink, std::function<void(EncryptedWriter *)> closing)
        : sink_(std::move(sink)), closing_(std::move(closing)) {}
    ~EncryptedWriter() override { closing_(this); }

    /// Lets `change` replace the file while all other calls wait.
    IOStatus exclusively(const std::function<IOStatus(FileSink &)> &change);

    using FSWritableFile::Append;
    IOStatus Append(const rocksdb::Slice &data, Options, Debug) override;
    IOStatus Truncate(uint64_t size, Options, Debug) override;
    IOStatus Close(Options options, Debug debug) override;
    IOStatus Flush(Options options, Debug debug) override;
    IOStatus Sync(Options options, Debug debug) override;
    IOStatus Fsync(Options options, Debug debug) override;
    IOStatus RangeSync(uint64_t offset, uint64_t count, Options options, Debug debug) override;
    IOStatus InvalidateCache(size_t offset, size_t count) override;
    uint64_t GetFileSize(Options, Debug) override;
    void SetIOPriority(rocksdb::Env::IOPriority priority) override;
    void SetPreallocationBlockSize(size_t size) override;
    void PrepareWrite(size_t offset, size_t count, Options options, Debug debug) override;

   private:
    std::mutex mutex_;
    FileSink sink_;
    const std::function<void(EncryptedWriter *)> closing_;
};
