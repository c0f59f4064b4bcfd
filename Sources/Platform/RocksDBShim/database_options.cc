#include "database_options.h"

#include "dense_deletions.h"
#include "memtable.h"
#include "table_layout.h"
#include "tickers.h"

#include <rocksdb/listener.h>
#include <rocksdb/version.h>
#include <rocksdb/write_buffer_manager.h>

#include <algorithm>

namespace {

/// Calls `count_nothing` on the threads that flush and compact, which are RocksDB's own.
class UncountedJobs final : public rocksdb::EventListener {
   public:
    void OnFlushBegin(rocksdb::DB *, const rocksdb::FlushJobInfo &) override { count_nothing(); }
    void OnSubcompactionBegin(const rocksdb::SubcompactionJobInfo &) override { count_nothing(); }
};

}  // namespace

size_t rocksdb_shim_manifest_bytes_max(void) { return 4 << 20; }

rocksdb::Options make_options(const rocksdb_shim_settings &settings, std::shared_ptr<LookupCache> lookups) {
    const auto cache = make_block_cache(settings.cache_bytes);
    rocksdb::Options options;
    options.table_factory = make_table_factory(settings, cache);
    options.statistics = std::make_shared<Tickers>();
    options.create_if_missing = settings.create_if_missing;
    options.paranoid_checks = true;
    options.verify_sst_unique_id_in_manifest = true;
    options.listeners.push_back(std::make_shared<UncountedJobs>());
    options.max_bgerror_resume_count = 0;

    options.allow_concurrent_memtable_write = false;
    // One writer inserts the batches of all that wait, which takes too long to spin for.
    options.enable_write_thread_adaptive_yield = false;
    // Memtables count against the cache, too. They have no limit of their own beside their number.
    options.write_buffer_manager = std::make_shared<rocksdb::WriteBufferManager>(0, cache);
    options.use_direct_reads = settings.direct_reads;
    options.write_buffer_size = settings.memtable_bytes;
    options.memtable_factory = make_memtable_factory(options, std::move(lookups));
    options.max_write_buffer_number = settings.memtable_count;
    options.level0_file_num_compaction_trigger = settings.level0_compaction_trigger;
    // Writes are slowed and stopped by a backlog of level 0 a fixed distance above the trigger. That is 16 files
    // more than RocksDB's default, for those of a group snapshot (`Level0Limits`).
    options.level0_slowdown_writes_trigger = settings.level0_compaction_trigger + 32;
    options.level0_stop_writes_trigger = settings.level0_compaction_trigger + 48;
    // No write stop on the estimate of pending compaction bytes: before 8.7 it can last forever, with no
    // compaction scheduled (facebook/rocksdb#10257).
    options.hard_pending_compaction_bytes_limit = 0;
    // No slowdown either: one large ingestion exceeds any limit. `WritePacer` takes its place. Zero also lets
    // RocksDB use all compaction threads at any time, not only once it is far behind.
    options.soft_pending_compaction_bytes_limit = 0;
    // Each compaction of level 0 rewrites the whole next level, which therefore shrinks with the memtables.
    options.max_bytes_for_level_base = std::clamp<uint64_t>(4 * settings.memtable_bytes, 16 << 20, 256 << 20);
    // Small files in the upper levels let a compaction pick a narrow range, and several run at once.
    options.target_file_size_base = std::min<uint64_t>(16 << 20, options.max_bytes_for_level_base / 4);
    options.target_file_size_multiplier = 2;
    options.max_compaction_bytes = 1600 << 20;
    options.compaction_readahead_size = 1 << 20;
    options.level_compaction_dynamic_level_bytes = true;
    // Level 0, then the levels in use, whose number depends on the size. RocksDB picks compactions by file sizes,
    // so it would merge an uncompressed level 0 too early.
    const auto compression = static_cast<rocksdb::CompressionType>(settings.compression);
    options.compression_per_level = {
        compression, compression, compression,
        static_cast<rocksdb::CompressionType>(settings.deep_compression)};
    options.compression = compression;
    // Zstandard's default of 3 saves only 1% more.
    options.compression_opts.level = 1;
    options.table_properties_collector_factories.push_back(make_dense_deletions_factory(settings));
    // One flush at a time: before 8.7 a failed flush can delete the output of a concurrent one
    // (facebook/rocksdb#11865).
    options.max_background_flushes = 1;
    options.max_background_compactions = std::max(1, settings.background_jobs - 1);
    // Only one compaction out of level 0 runs at a time, so it is split among threads.
    options.max_subcompactions = std::min(4, options.max_background_compactions);
    // `GuardedFileSystem` makes the switch to a new MANIFEST safe.
    options.max_manifest_file_size = rocksdb_shim_manifest_bytes_max();
    options.max_open_files = settings.open_files_max;
    // Hands written pages to the device as a table grows: the sync at its end stays short.
    options.bytes_per_sync = 1 << 20;

    // No write-ahead log is ever written. One that is there all the same must be whole.
    options.wal_recovery_mode = rocksdb::WALRecoveryMode::kAbsoluteConsistency;
    // The flush at a clean stop is explicit, because its failure must be told.
    options.avoid_flush_during_shutdown = true;
    // fdatasync: it covers the length of a file, which is all of the metadata that a read needs.
    options.use_fsync = false;

    // Nothing reads the database's ID or `OPTIONS`. Later versions changed these two defaults.
    options.write_dbid_to_manifest = false;
#if ROCKSDB_MAJOR < 10
    options.fail_if_options_file_error = false;
#endif

    options.stats_dump_period_sec = 0;
    options.stats_persist_period_sec = 0;
    return options;
}
