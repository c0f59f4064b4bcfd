#pragma once

#include "rocksdb_shim.h"

#include <rocksdb/table_properties.h>

#include <memory>

/// Has a table in which deletions stand close merged downwards until they have met what they delete: space comes
/// back, and scans stop stepping over them, without a command and without waiting for more writes.
///
/// Routine deletions do not count in level 0. Every table there has some, and spans all keys: to merge each one on its
/// own rewrites the whole next level (docs/decisions/0016-routine-deletions-wait-in-level-0.md).
std::shared_ptr<rocksdb::TablePropertiesCollectorFactory> make_dense_deletions_factory(
    const rocksdb_shim_settings &settings);
