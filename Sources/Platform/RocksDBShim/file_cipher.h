#pragma once

#include "rocksdb_shim.h"

#include <rocksdb/io_status.h>
#include <rocksdb/slice.h>

#include <cstdint>
#include <string>

/// AES-256-CTR under the key of one file (docs/formats/encryption.md, "RocksDB files"). A
/// default-constructed cipher stands for a file in clear text. Safe to use from several threads.
class FileCipher {
   public:
    /// A multiple of the page size, so that direct reads stay aligned.
    static constexpr size_t header_bytes = 4096;

    ~FileCipher();

    /// Whether libcrypto provides the cipher.
    static bool is_available();

    /// Whether a file that begins with these bytes is encrypted.
    static bool is_header(const rocksdb::Slice &start);
    /// Whether such a file is encrypted under the current data key.
    static bool is_current(const rocksdb_shim_keys &keys, const rocksdb::Slice &start);

    /// Takes a new key, and returns the header from which `open` derives it again.
    rocksdb::IOStatus create(const rocksdb_shim_keys &keys, std::string *header);
    /// Takes the key of the file that begins with `start`, if it is encrypted.
    rocksdb::IOStatus open(
        const rocksdb_shim_keys &keys, const rocksdb::Slice &start, const std::string &path);

    bool is_encrypted() const { return is_encrypted_; }
    /// Where the content begins in the file.
    uint64_t content_start() const { return is_encrypted_ ? header_bytes : 0; }

    /// Encrypts or decrypts `count` bytes at `offset` of the content. `output` may be `input`.
    rocksdb::IOStatus apply(uint64_t offset, const char *input, char *output, size_t count) const;

   private:
    bool is_encrypted_ = false;
    uint8_t key_[rocksdb_shim_key_bytes] = {};
};
