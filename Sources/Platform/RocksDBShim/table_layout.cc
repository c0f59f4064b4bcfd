#include "table_layout.h"

#include "guarded_cache.h"

#include <rocksdb/filter_policy.h>
#include <rocksdb/sst_file_reader.h>

#include <algorithm>
#include <utility>
#include <vector>

using rocksdb::BlockBasedTableOptions;
using rocksdb::Status;

/// A disk with a latency of 1 ms then delivers more than one thread can decompress.
constexpr size_t readahead_bytes = 512 << 10;

std::shared_ptr<rocksdb::Cache> make_block_cache(size_t bytes) {
    // A block that exceeds its shard is read again at every use. The filter of an unpartitioned table can
    // take 14 MB, and memtables take up to half of each shard.
    constexpr size_t shard_bytes_min = 32 << 20;
    constexpr int shard_bits_max = 6;
    int bits = 0;
    while (bits < shard_bits_max && bytes >> (bits + 1) >= shard_bytes_min) ++bits;
    return rocksdb::NewLRUCache(bytes, bits);
}

std::shared_ptr<rocksdb::TableFactory> make_table_factory(
    const rocksdb_shim_settings &settings, std::shared_ptr<rocksdb::Cache> cache) {
    BlockBasedTableOptions table;
    table.format_version = settings.table_format_version;
    table.checksum = rocksdb::kXXH3;
    table.block_size = settings.block_bytes;
    table.max_auto_readahead_size = readahead_bytes;
    table.block_cache = make_guarded_cache(std::move(cache));
    // Indexes and filters count against the cache, and only those of level 0 are pinned, so that memory
    // does not grow with the data.
    table.cache_index_and_filter_blocks = true;
    table.cache_index_and_filter_blocks_with_high_priority = true;
    const auto level0 = rocksdb::PinningTier::kFlushedAndSimilar;
    table.metadata_cache_options.top_level_index_pinning = level0;
    table.metadata_cache_options.partition_pinning = level0;
    table.metadata_cache_options.unpartitioned_pinning = level0;
    table.whole_key_filtering = true;
    if (settings.bloom_bits_per_key > 0) {
        table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(settings.bloom_bits_per_key));
    }
    if (settings.partition_bytes > 0) {
        table.index_type = BlockBasedTableOptions::kTwoLevelIndexSearch;
        table.partition_filters = true;
        table.metadata_block_size = settings.partition_bytes;
    }
    return std::shared_ptr<rocksdb::TableFactory>(rocksdb::NewBlockBasedTableFactory(table));
}

Status verify_table(rocksdb::Env *env, const std::string &path, bool direct_reads) {
    // `VerifyChecksum` skips the partitions of a filter. `Open` reads them into the factory's own cache,
    // provided that there is a filter policy, whatever its number of bits.
    BlockBasedTableOptions table;
    table.filter_policy.reset(rocksdb::NewBloomFilterPolicy(10));
    rocksdb::Options options;
    options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
    options.env = env;
    options.use_direct_reads = direct_reads;
    rocksdb::SstFileReader reader(options);
    Status status = reader.Open(path);
    rocksdb::ReadOptions sequential;
    sequential.readahead_size = readahead_bytes;
    return status.ok() ? reader.VerifyChecksum(sequential) : status;
}

Status list_unpartitioned_tables(
    rocksdb::DB &db, rocksdb_shim_unpartitioned_sink sink, void *context) {
    rocksdb::TablePropertiesCollection tables;
    Status status = db.GetPropertiesOfAllTables(&tables);
    if (!status.ok()) return status;
    std::vector<rocksdb::LiveFileMetaData> files;
    db.GetLiveFilesMetaData(&files);
    for (const auto &file : files) {
        const std::string path = file.db_path + file.name;
        const auto table = tables.find(path);
        if (table == tables.end()) continue;  // Written between the two calls.
        const rocksdb::TableProperties &properties = *table->second;
        // A table that holds only range tombstones has nothing to partition.
        if (properties.index_partitions > 0 || properties.num_data_blocks == 0) continue;
        sink(
            context, path.c_str(), file.size,
            std::max(properties.filter_size, properties.index_size), file.smallestkey.data(),
            file.smallestkey.size());
    }
    return status;
}
