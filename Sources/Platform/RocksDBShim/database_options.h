// RocksDB's options, apart from the environment (docs/decisions/0015-small-stores-are-compressed-lightly.md).
#pragma once

#include "lookup_cache.h"
#include "rocksdb_shim.h"

#include <rocksdb/options.h>
#include <rocksdb/perf_level.h>

/// - lookups: is notified of every row that is written; may be null.
rocksdb::Options make_options(
    const rocksdb_shim_settings &settings, std::shared_ptr<LookupCache> lookups = nullptr);

/// RocksDB counts every comparison of keys for the thread, which costs a good part of the comparison.
/// Nobody here asks for these counts.
inline void count_nothing() { rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable); }
