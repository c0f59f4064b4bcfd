#include "encrypted_file.h"

#include "page_cache_files.h"

#include <rocksdb/env.h>

#include <algorithm>

using rocksdb::FileOptions;
using rocksdb::FileSystem;
using rocksdb::IOOptions;
using rocksdb::IOStatus;
using rocksdb::Slice;

namespace {

constexpr size_t header_bytes = FileCipher::header_bytes;

IOStatus read_start(const rocksdb::FSRandomAccessFile &file, std::string *start) {
    alignas(header_bytes) char buffer[header_bytes];
    Slice found;
    IOStatus status = file.Read(0, header_bytes, IOOptions(), &found, buffer, nullptr);
    if (status.ok()) *start = found.ToString();
    return status;
}

/// A power loss may leave zeroes in place of the last, unsynced records. RocksDB ignores those, and
/// `check_files` reports zeroes before other records; decrypted, both would be random bytes.
///
/// Ciphertext contains zero bytes too, so only a run that touches a record header counts, and only if it
/// is too long to be chance or is all that remains. A zeroed payload fails its record's checksum.
void restore_zeroes(const Slice &stored, std::string *content) {
    constexpr size_t block_bytes = 32768, record_header_bytes = 7, run_min = 8;
    size_t at = 0;
    while (at + record_header_bytes <= stored.size()) {
        const size_t left = block_bytes - at % block_bytes;
        if (left < record_header_bytes) {
            at += left;
            continue;
        }
        for (size_t start = at; start < at + record_header_bytes; start++) {
            size_t end = start;
            while (end < stored.size() && stored[end] == 0) end++;
            if (end - start >= run_min || (start == at && end == stored.size())) {
                std::fill(content->begin() + start, content->begin() + end, 0);
                return;
            }
        }
        at += record_header_bytes + (uint8_t((*content)[at + 4]) | uint8_t((*content)[at + 5]) << 8);
    }
}

}  // namespace

IOStatus read_start(const std::string &path, std::string *start) {
    std::unique_ptr<rocksdb::FSRandomAccessFile> file;
    IOStatus status = FileSystem::Default()->NewRandomAccessFile(path, FileOptions(), &file, nullptr);
    return status.ok() ? read_start(*file, start) : status;
}

IOStatus read_manifest(
    const rocksdb_shim_keys &keys, const std::string &path, std::string *content) {
    std::string file;
    FileCipher cipher;
    IOStatus status = rocksdb::ReadFileToString(FileSystem::Default().get(), path, &file);
    if (status.ok()) status = cipher.open(keys, file, path);
    if (!status.ok()) return status;
    if (!cipher.is_encrypted()) {
        *content = std::move(file);
        return status;
    }
    const Slice stored(file.data() + header_bytes, file.size() - header_bytes);
    content->resize(stored.size());
    status = cipher.apply(0, stored.data(), content->data(), stored.size());
    if (status.ok()) restore_zeroes(stored, content);
    return status;
}

IOStatus FileSource::open(
    FileSystem &files, const rocksdb_shim_keys &keys, const std::string &path,
    const FileOptions &options) {
    std::string start;
    IOStatus status = files.NewRandomAccessFile(path, options, &file, nullptr);
    if (status.ok()) status = read_start(*file, &start);
    return status.ok() ? cipher.open(keys, start, path) : status;
}

IOStatus FileSource::read(uint64_t offset, size_t count, Slice *result, char *scratch) const {
    IOStatus status =
        file->Read(cipher.content_start() + offset, count, IOOptions(), result, scratch, nullptr);
    if (!status.ok() || !cipher.is_encrypted()) return status;
    status = cipher.apply(offset, result->data(), scratch, result->size());
    *result = Slice(scratch, status.ok() ? result->size() : 0);
    return status;
}

IOStatus FileSink::create(
    FileSystem &files, const rocksdb_shim_keys &keys, const std::string &path,
    const FileOptions &options) {
    std::string header;
    IOStatus status = cipher.create(keys, &header);
    if (status.ok()) status = files.NewWritableFile(path, options, &file, nullptr);
    return status.ok() ? file->Append(header, IOOptions(), nullptr) : status;
}

IOStatus FileSink::append(const Slice &data) {
    if (!failure.ok()) return failure;
    const std::unique_ptr<char[]> encrypted(new char[data.size()]);
    failure = cipher.apply(size, data.data(), encrypted.get(), data.size());
    if (failure.ok()) {
        failure = file->Append(Slice(encrypted.get(), data.size()), IOOptions(), nullptr);
    }
    if (failure.ok()) size += data.size();
    return failure;
}

void EncryptedReader::reopen(const rocksdb_shim_keys &keys, const std::string &path) {
    auto next = std::make_shared<FileSource>();
    if (!next->open(*page_cache_file_system(), keys, path, options_).ok()) return;
    next->file->Hint(pattern_);
    std::atomic_store(&source_, std::shared_ptr<const FileSource>(std::move(next)));
}

IOStatus EncryptedReader::Read(
    uint64_t offset, size_t count, const IOOptions &, Slice *result, char *scratch,
    rocksdb::IODebugContext *) const {
    return source()->read(offset, count, result, scratch);
}

IOStatus EncryptedReader::Prefetch(
    uint64_t offset, size_t count, const IOOptions &options, rocksdb::IODebugContext *debug) {
    const auto current = source();
    return current->file->Prefetch(current->cipher.content_start() + offset, count, options, debug);
}

void EncryptedReader::Hint(AccessPattern pattern) {
    pattern_ = pattern;
    source()->file->Hint(pattern);
}

using Guard = std::lock_guard<std::mutex>;

IOStatus EncryptedWriter::exclusively(const std::function<IOStatus(FileSink &)> &change) {
    Guard guard(mutex_);
    return change(sink_);
}

IOStatus EncryptedWriter::Append(const Slice &data, Options, Debug) {
    Guard guard(mutex_);
    return sink_.append(data);
}

IOStatus EncryptedWriter::Truncate(uint64_t size, Options, Debug) {
    Guard guard(mutex_);
    return size == sink_.size ? IOStatus::OK()
                              : IOStatus::NotSupported("an encrypted file cannot be truncated");
}

IOStatus EncryptedWriter::Close(Options options, Debug debug) {
    Guard guard(mutex_);
    if (sink_.failure.ok()) sink_.failure = IOStatus::IOError("the file is closed");
    return sink_.file->Close(options, debug);
}

IOStatus EncryptedWriter::Flush(Options options, Debug debug) {
    Guard guard(mutex_);
    return sink_.file->Flush(options, debug);
}

IOStatus EncryptedWriter::Sync(Options options, Debug debug) {
    Guard guard(mutex_);
    return sink_.failure.ok() ? sink_.file->Sync(options, debug) : sink_.failure;
}

IOStatus EncryptedWriter::Fsync(Options options, Debug debug) {
    Guard guard(mutex_);
    return sink_.failure.ok() ? sink_.file->Fsync(options, debug) : sink_.failure;
}

IOStatus EncryptedWriter::RangeSync(uint64_t offset, uint64_t count, Options options, Debug debug) {
    Guard guard(mutex_);
    return sink_.file->RangeSync(header_bytes + offset, count, options, debug);
}

IOStatus EncryptedWriter::InvalidateCache(size_t offset, size_t count) {
    Guard guard(mutex_);
    return sink_.file->InvalidateCache(header_bytes + offset, count);
}

uint64_t EncryptedWriter::GetFileSize(Options, Debug) {
    Guard guard(mutex_);
    return sink_.size;
}

void EncryptedWriter::SetIOPriority(rocksdb::Env::IOPriority priority) {
    Guard guard(mutex_);
    io_priority_ = priority;
    sink_.file->SetIOPriority(priority);
}

void EncryptedWriter::SetPreallocationBlockSize(size_t size) {
    Guard guard(mutex_);
    sink_.file->SetPreallocationBlockSize(size);
}

void EncryptedWriter::PrepareWrite(size_t offset, size_t count, Options options, Debug debug) {
    Guard guard(mutex_);
    sink_.file->PrepareWrite(header_bytes + offset, count, options, debug);
}
