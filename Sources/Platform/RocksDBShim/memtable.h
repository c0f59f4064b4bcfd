#pragma once

#include "lookup_cache.h"

#include <rocksdb/memtablerep.h>
#include <rocksdb/options.h>

#include <memory>

/// Makes memtables that find the place of a row far sooner than RocksDB's skip list, as Debian builds it
/// (docs/decisions/0011-a-memtable-of-our-own.md).
///
/// They take one writer at a time, so `allow_concurrent_memtable_write` must be off, and any number of
/// readers beside it. Keys are in the order of `rocksdb::BytewiseComparator`, without timestamps.
///
/// - options: its `write_buffer_size` and `write_buffer_manager` must be set already.
/// - lookups: is notified of every row; may be null.
std::shared_ptr<rocksdb::MemTableRepFactory> make_memtable_factory(
    const rocksdb::Options &options, std::shared_ptr<LookupCache> lookups = nullptr);
