// The file system hook of `ScanGuard`.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>

/// Wraps `files`. Reports opens and reads of tables to the calling thread's `ScanGuard`, and keeps the
/// MANIFEST in use from being deleted.
std::shared_ptr<rocksdb::FileSystem> make_guarded_file_system(
    const std::shared_ptr<rocksdb::FileSystem> &files);
