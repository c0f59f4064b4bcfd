#pragma once

#include "encrypted_file.h"
#include "rocksdb_shim.h"

#include <rocksdb/file_system.h>

#include <functional>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <unordered_map>

/// Encrypts the files of one database that hold keys or values, tables and MANIFESTs, and re-encrypts
/// them beneath the running database (docs/formats/encryption.md). It must outlive the files it opens.
class FileEncryption {
   public:
    FileEncryption(const rocksdb_shim_keys &keys, std::string directory)
        : keys_(keys), directory_(std::move(directory)) {}

    /// A file system that encrypts what it stores in `files`.
    std::shared_ptr<rocksdb::FileSystem> wrap(std::shared_ptr<rocksdb::FileSystem> files);

    /// Removes RocksDB's diagnostics, which quote keys, and the copy of an interrupted `reencrypt`.
    rocksdb::IOStatus remove_leftovers();

    /// Reports the tables and MANIFESTs of a directory that are in clear text or under an earlier data
    /// key. No other such file can appear there after a crash.
    rocksdb::IOStatus list_stale(
        const std::string &directory,
        const std::function<void(const std::string &path, uint64_t bytes)> &found);

    /// Replaces a finished table, or the MANIFEST in use, with a copy under the current data key. One call
    /// at a time. A file that RocksDB deletes meanwhile is skipped.
    /// - proceed: called after each piece of a table; false abandons the copy.
    rocksdb::IOStatus reencrypt(const std::string &name, const std::function<bool(size_t)> &proceed);

   private:
    class Files;

    std::string copy_path() const { return directory_ + "/REENCRYPTING"; }
    rocksdb::IOStatus reencrypt_table(
        const std::string &name, const std::function<bool(size_t)> &proceed);
    rocksdb::IOStatus reencrypt_manifest(const std::string &name);

    const rocksdb_shim_keys keys_;
    const std::string directory_;
    /// Shared from the choice of a new file's key until its header is written.
    std::shared_mutex creation_;

    /// Guards `readers_`, and orders a table's deletion with its replacement.
    std::mutex tables_mutex_;
    /// By file name.
    std::unordered_multimap<std::string, EncryptedReader *> readers_;

    std::mutex manifest_mutex_;
    /// The MANIFEST that is being written, and the file system that holds it.
    EncryptedWriter *manifest_ = nullptr;
    std::string manifest_name_;
    rocksdb::FileSystem *manifest_files_ = nullptr;
};
