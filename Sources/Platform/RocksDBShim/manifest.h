// What the shim knows of the bytes of RocksDB's MANIFEST (db/log_format.h and db/version_edit.cc).
#pragma once

#include <rocksdb/file_system.h>

#include <algorithm>
#include <string>
#include <utility>

inline bool is_manifest(const std::string &path) {
    return path.compare(path.rfind('/') + 1, 9, "MANIFEST-") == 0;
}

/// Damage to a MANIFEST that RocksDB passes over without a word, after which it removes the tables
/// that it no longer finds named (docs/formats/storage-damage.md):
/// - Zeros in the middle. It takes a header of zeros for the padding of a block, and goes on with
///   the next 32 KiB. Zeros up to the end are what a loss of power may leave of a write that was
///   never synced.
/// - A length that has become longer than the file, in the last block. It takes the record for one
///   that was cut short.
bool has_hidden_damage(const std::string &manifest);

/// Makes a MANIFEST of RocksDB 9.10 readable by 7.8. A damaged record still fails its checksum afterwards.
///
/// When a table begins inside a range tombstone, 9.10 can give its first key the type `kTypeMaxValid`, which 7.8
/// reports as corruption (facebook/rocksdb#14122). This replaces it with the type that 7.8 writes there.
void replace_unknown_key_types(std::string &manifest);

/// Serves a file's content from memory.
class LoadedFile final : public rocksdb::FSSequentialFile {
   public:
    explicit LoadedFile(std::string content) : content_(std::move(content)) {}

    rocksdb::IOStatus Read(
        size_t count, const rocksdb::IOOptions &, rocksdb::Slice *result, char *scratch,
        rocksdb::IODebugContext *) override {
        *result = rocksdb::Slice(scratch, content_.copy(scratch, count, position_));
        position_ += result->size();
        return rocksdb::IOStatus::OK();
    }

    rocksdb::IOStatus Skip(uint64_t count) override {
        position_ += std::min<uint64_t>(count, content_.size() - position_);
        return rocksdb::IOStatus::OK();
    }

   private:
    const std::string content_;
    size_t position_ = 0;
};
