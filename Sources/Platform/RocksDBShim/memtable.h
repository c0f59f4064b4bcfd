#pragma once

#include <rocksdb/memtablerep.h>

#include <memory>

/// Makes memtables that find the place of a row far sooner than RocksDB's skip list, as Debian builds it
/// (docs/decisions/0011-a-memtable-of-our-own.md).
///
/// They take one writer at a time, so `allow_concurrent_memtable_write` must be off, and any number of
/// readers beside it. Keys are in the order of `rocksdb::BytewiseComparator`, without timestamps.
std::shared_ptr<rocksdb::MemTableRepFactory> make_memtable_factory();
