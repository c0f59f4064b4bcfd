// The block cache hook of `ScanGuard`.
#pragma once

#include <rocksdb/cache.h>

#include <memory>

/// Forwards to `cache`, and reports misses and inserts to the calling thread's `ScanGuard`.
std::shared_ptr<rocksdb::Cache> make_guarded_cache(std::shared_ptr<rocksdb::Cache> cache);
