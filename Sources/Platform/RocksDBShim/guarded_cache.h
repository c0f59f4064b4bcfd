// The block cache hook of `ScanGuard`.
#pragma once

#include <rocksdb/cache.h>

#include <memory>

/// Set by threads that look keys up. Only they insert with high priority: RocksDB loads every filter and index
/// partition of a table that it has just compacted, which would otherwise evict the ones in use.
inline thread_local bool is_reading_thread = false;

/// Forwards to `cache`, and reports misses and inserts to the calling thread's `ScanGuard`.
std::shared_ptr<rocksdb::Cache> make_guarded_cache(std::shared_ptr<rocksdb::Cache> cache);
