// The layout of table files, and the cache of their blocks (docs/formats/storage-engine.md).
#pragma once

#include "rocksdb_shim.h"

#include <rocksdb/cache.h>
#include <rocksdb/db.h>
#include <rocksdb/table.h>

#include <memory>
#include <string>

std::shared_ptr<rocksdb::Cache> make_block_cache(size_t bytes);

std::shared_ptr<rocksdb::TableFactory> make_table_factory(
    const rocksdb_shim_settings &settings, std::shared_ptr<rocksdb::Cache> cache);

/// Reads every block of a table file and compares its checksum.
rocksdb::Status verify_table(rocksdb::Env *env, const std::string &path, bool direct_reads);

rocksdb::Status list_unpartitioned_tables(
    rocksdb::DB &db, rocksdb_shim_unpartitioned_sink sink, void *context);
