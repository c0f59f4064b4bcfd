// The lowest layer of table reads.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>

/// RocksDB's default file system, except that a thread in a `MemoryOnly` attempt reads only from the kernel's page
/// cache, and gives up if that lacks any of the bytes. Files for direct reads are RocksDB's own, and would block.
std::shared_ptr<rocksdb::FileSystem> page_cache_file_system();
