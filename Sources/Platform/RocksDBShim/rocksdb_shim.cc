#include "rocksdb_shim.h"

#include "dense_deletions.h"
#include "diagnostics_log.h"
#include "file_checks.h"
#include "file_encryption.h"
#include "file_room.h"
#include "guarded_files.h"
#include "memtable.h"
#include "scan_guard.h"
#include "table_layout.h"

#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/listener.h>
#include <rocksdb/options.h>
#include <rocksdb/perf_level.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/statistics.h>
#include <rocksdb/write_buffer_manager.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <limits>
#include <memory>
#include <mutex>
#include <shared_mutex>
#include <string>
#include <thread>
#include <unordered_set>
#include <vector>

using rocksdb::PinnableSlice;
using rocksdb::Slice;
using rocksdb::Status;

static_assert(int(rocksdb_shim_corruption) == int(Status::kCorruption), "code");
static_assert(int(rocksdb_shim_not_supported) == int(Status::kNotSupported), "code");
static_assert(int(rocksdb_shim_invalid_argument) == int(Status::kInvalidArgument), "code");
static_assert(int(rocksdb_shim_io_error) == int(Status::kIOError), "code");
static_assert(int(rocksdb_shim_subcode_no_space) == int(Status::kNoSpace), "subcode");
static_assert(int(rocksdb_shim_subcode_space_limit) == int(Status::kSpaceLimit), "subcode");
static_assert(int(rocksdb_shim_subcode_path_not_found) == int(Status::kPathNotFound), "subcode");
static_assert(int(rocksdb_shim_compression_lz4) == int(rocksdb::kLZ4Compression), "compression");
static_assert(int(rocksdb_shim_compression_zstd) == int(rocksdb::kZSTD), "compression");

namespace {

/// Keeps the first background error, and forbids RocksDB to recover from it: left alone it resumes
/// some seconds after a full disk has room again, and after an error that it calls soft it never
/// stops taking writes. Here the owner reopens, which is one way out instead of three.
class BackgroundErrors final : public rocksdb::EventListener {
   public:
    void OnBackgroundError(rocksdb::BackgroundErrorReason, Status *error) override {
        std::lock_guard<std::mutex> guard(mutex_);
        if (first_.ok()) first_ = *error;
    }

    void OnErrorRecoveryBegin(
        rocksdb::BackgroundErrorReason, Status, bool *auto_recovery) override {
        *auto_recovery = false;
    }

    Status first() {
        std::lock_guard<std::mutex> guard(mutex_);
        return first_;
    }

   private:
    std::mutex mutex_;
    Status first_;
};

/// RocksDB counts every comparison of keys for the thread, which costs a good part of the comparison.
/// Nobody here asks for these counts.
void count_nothing() { rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable); }

/// The same for the threads that flush and merge, which are RocksDB's own.
class UncountedJobs final : public rocksdb::EventListener {
   public:
    void OnFlushBegin(rocksdb::DB *, const rocksdb::FlushJobInfo &) override { count_nothing(); }
    void OnSubcompactionBegin(const rocksdb::SubcompactionJobInfo &) override { count_nothing(); }
};

Slice slice(const void *bytes, size_t count) {
    return bytes ? Slice(static_cast<const char *>(bytes), count) : Slice();
}

rocksdb_shim_status make_status(const Status &status) {
    if (status.ok()) return rocksdb_shim_status{0, 0, 0, nullptr};
    return rocksdb_shim_status{
        static_cast<uint8_t>(status.code()),
        static_cast<uint8_t>(status.subcode()),
        static_cast<uint8_t>(status.severity()),
        strdup(status.ToString().c_str()),
    };
}

/// The interpretation of a read's outcome that `get` functions share.
rocksdb_shim_status deliver(
    const Status &status, const PinnableSlice &value, rocksdb_shim_value_sink sink,
    void *context) {
    if (status.IsNotFound()) return make_status(Status::OK());
    if (status.ok()) sink(context, value.data(), value.size());
    return make_status(status);
}

rocksdb::Options make_options(
    const rocksdb_shim_settings &settings, std::shared_ptr<BackgroundErrors> errors) {
    const auto cache = make_block_cache(settings.cache_bytes);
    rocksdb::Options options;
    options.table_factory = make_table_factory(settings, cache);
    options.statistics = rocksdb::CreateDBStatistics();
    options.statistics->set_stats_level(rocksdb::StatsLevel::kExceptHistogramOrTimers);
    options.create_if_missing = settings.create_if_missing;
    options.paranoid_checks = true;
    options.verify_sst_unique_id_in_manifest = true;
    options.listeners.push_back(errors);
    options.listeners.push_back(std::make_shared<UncountedJobs>());
    options.max_bgerror_resume_count = 0;

    options.memtable_factory = make_memtable_factory();
    options.allow_concurrent_memtable_write = false;
    // Memtables count against the cache, too. They have no limit of their own beside their number.
    options.write_buffer_manager = std::make_shared<rocksdb::WriteBufferManager>(0, cache);
    options.use_direct_reads = settings.direct_reads;
    options.write_buffer_size = settings.memtable_bytes;
    options.max_write_buffer_number = settings.memtable_count;
    options.level0_file_num_compaction_trigger = settings.level0_compaction_trigger;
    // Writes are slowed and stopped by a backlog of level 0 a fixed distance above the trigger.
    // That is 16 files more than RocksDB's default, for those of a group snapshot: they do not overlap, so a
    // lookup reads one of them.
    options.level0_slowdown_writes_trigger = settings.level0_compaction_trigger + 32;
    options.level0_stop_writes_trigger = settings.level0_compaction_trigger + 48;
    // No write stop on the estimate of pending compaction bytes: before 8.7 it can last forever, with no
    // compaction scheduled (facebook/rocksdb#10257). The slowdown and the limits on level 0 remain.
    options.hard_pending_compaction_bytes_limit = 0;
    options.level_compaction_dynamic_level_bytes = true;
    // From level 0 on, which is merged soon, into the next that is in use: how many there are depends on the size.
    const auto compression = static_cast<rocksdb::CompressionType>(settings.compression);
    options.compression_per_level = {
        rocksdb::kNoCompression, compression, compression,
        static_cast<rocksdb::CompressionType>(settings.deep_compression)};
    options.compression = compression;
    options.table_properties_collector_factories.push_back(make_dense_deletions_factory(settings));
    // One flush at a time: before 8.7 a failed flush can delete the output of a concurrent one
    // (facebook/rocksdb#11865).
    options.max_background_flushes = 1;
    options.max_background_compactions = std::max(1, settings.background_jobs - 1);
    // Only a start creates a new MANIFEST: before 9.5 a write error while switching to one can delete the
    // MANIFEST in use (facebook/rocksdb#12865).
    options.max_manifest_file_size = std::numeric_limits<uint64_t>::max();
    options.max_open_files = settings.open_files_max;
    // Hands written pages to the device as a table grows: the sync at its end stays short.
    options.bytes_per_sync = 1 << 20;

    // No write-ahead log is ever written. One that is there all the same must be whole.
    options.wal_recovery_mode = rocksdb::WALRecoveryMode::kAbsoluteConsistency;
    // The flush at a clean stop is explicit, because its failure must be told.
    options.avoid_flush_during_shutdown = true;
    // fdatasync: it covers the length of a file, which is all of the metadata that a read needs.
    options.use_fsync = false;

    options.stats_dump_period_sec = 0;
    options.stats_persist_period_sec = 0;
    return options;
}

/// What is in the directory. Data is only ever in table files. A first start that was cut short
/// leaves MANIFEST-000001 and no CURRENT; any other MANIFEST comes from a database in use.
rocksdb_shim_found look(rocksdb::Env *env, const std::string &path) {
    if (env->FileExists(path + "/CURRENT").ok()) return rocksdb_shim_found_database;
    std::vector<std::string> names;
    if (!env->GetChildren(path, &names).ok()) return rocksdb_shim_found_nothing;
    const bool remains = std::any_of(names.begin(), names.end(), [](const std::string &name) {
        return has_suffix(name, ".sst")
            || (name.rfind("MANIFEST-", 0) == 0 && name != "MANIFEST-000001");
    });
    return remains ? rocksdb_shim_found_remains : rocksdb_shim_found_nothing;
}

std::string parent(const std::string &path) {
    const size_t last = path.find_last_not_of('/');
    if (last == std::string::npos) return "/";
    const size_t slash = path.find_last_of('/', last);
    if (slash == std::string::npos) return ".";
    return slash == 0 ? "/" : path.substr(0, slash);
}

/// Makes the directory if needed and its entry in the parent durable, which RocksDB leaves out.
Status make_directory(rocksdb::Env *env, const std::string &path) {
    Status status = env->CreateDirIfMissing(path);
    if (!status.ok()) return status;
    std::unique_ptr<rocksdb::Directory> directory;
    status = env->NewDirectory(parent(path), &directory);
    return status.ok() ? directory->Fsync() : status;
}

}  // namespace

struct rocksdb_shim_db {
    /// Null without encryption. Declared first, so that it outlives every file.
    std::unique_ptr<FileEncryption> encryption;
    /// For files outside the database's own work: it encrypts, but neither guards scans nor asks for room.
    std::unique_ptr<rocksdb::Env> side_env;
    /// Null when nobody is asked for room. The database uses the environment to its end.
    std::shared_ptr<FileRoom> room;
    std::unique_ptr<rocksdb::Env> env;
    std::unique_ptr<rocksdb::DB> db;
    std::shared_ptr<BackgroundErrors> errors;
    std::shared_ptr<rocksdb::Statistics> statistics;
    /// Shared by writes and flushes, which can switch memtables; exclusive during an ingestion.
    std::shared_mutex memtable_switch;
    /// Calls of `rocksdb_shim_compact_range` that have not returned.
    std::atomic<int> manual_compactions{0};
    std::atomic<bool> is_compaction_cancelled{false};
    /// What `close` must release, guarded by the mutex.
    std::mutex mutex;
    std::unordered_set<rocksdb_shim_view *> views;
    std::unordered_set<rocksdb_shim_iterator *> iterators;
};

struct rocksdb_shim_batch {
    rocksdb::WriteBatch batch;
};

struct rocksdb_shim_table {
    std::unique_ptr<rocksdb::SstFileWriter> writer;
};

struct rocksdb_shim_view {
    rocksdb_shim_db *owner;
    /// Null once the database is closed.
    const rocksdb::Snapshot *snapshot;
    bool fills_cache;
};

struct rocksdb_shim_iterator {
    rocksdb_shim_db *owner;
    /// RocksDB refers to the slices, and the slices to the strings, for as long as it iterates.
    std::string lower, upper;
    Slice lower_slice, upper_slice;
    /// Null once the database is closed.
    std::unique_ptr<rocksdb::Iterator> iterator;
    /// Every operation that moves `iterator` runs through it.
    ScanGuard guard;
};

namespace {

/// Waits while one memtable or table more would slow writes down until others are written or merged.
/// RocksDB does so without `allow_write_stall`, but would also wait for merging that itself waits for room
/// on the disk, and the caller, who may want to shorten the log there, with it.
/// `further_tables` more must fit into level 0.
void let_merging_go_first(const rocksdb_shim_db &db, int further_tables = 0) {
    using Properties = rocksdb::DB::Properties;
    const rocksdb::Options options = db.db->GetOptions();
    while (db.errors->first().ok() && !(db.room && db.room->is_waiting())) {
        uint64_t memtables = 0;
        std::string tables;
        db.db->GetIntProperty(Properties::kNumImmutableMemTable, &memtables);
        db.db->GetProperty(Properties::kNumFilesAtLevelPrefix + "0", &tables);
        const bool is_flushing_behind =
            memtables > 0 && int(memtables) + 1 >= options.max_write_buffer_number;
        const bool is_merging_behind =
            std::atoi(tables.c_str()) + 1 + further_tables >= options.level0_slowdown_writes_trigger;
        if (!is_flushing_behind && !is_merging_behind) return;
        std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
}

}  // namespace

extern "C" {

void rocksdb_shim_status_free(rocksdb_shim_status *status) {
    free(status->message);
    status->message = nullptr;
}

bool rocksdb_shim_supports_compression(int32_t compression) {
    const auto supported = rocksdb::GetSupportedCompressions();
    return std::any_of(supported.begin(), supported.end(), [&](rocksdb::CompressionType type) {
        return static_cast<int32_t>(type) == compression;
    });
}

rocksdb_shim_status rocksdb_shim_open(
    const char *path, const rocksdb_shim_settings *settings, const rocksdb_shim_room *room,
    const rocksdb_shim_keys *keys, rocksdb_shim_found *found, rocksdb_shim_db **db) {
    std::unique_ptr<FileEncryption> encryption;
    if (keys->make) encryption = std::make_unique<FileEncryption>(*keys, path);
    std::shared_ptr<rocksdb::FileSystem> files = rocksdb::FileSystem::Default();
    std::unique_ptr<rocksdb::Env> side_env =
        rocksdb::NewCompositeEnv(encryption ? encryption->wrap(files) : files);
    rocksdb::Env *env = side_env.get();
    *found = look(env, path);
    if (encryption && !FileCipher::is_available()) {
        return make_status(Status::NotSupported("libcrypto does not provide AES-256-CTR"));
    }
    if (*found == rocksdb_shim_found_remains) {
        return make_status(Status::Corruption("CURRENT is missing beside other files"));
    }
    if (*found == rocksdb_shim_found_nothing) {
        if (!settings->create_if_missing) {
            return make_status(Status::Corruption("there is no database"));
        }
        Status made = make_directory(env, path);
        if (!made.ok()) return make_status(made);
    }
    if (*found == rocksdb_shim_found_database) {
        Status checked = check_files(env, path);
        if (!checked.ok()) return make_status(checked);
    }
    auto errors = std::make_shared<BackgroundErrors>();
    rocksdb::Options options = make_options(*settings, errors);
    if (encryption) {
        options.info_log = std::make_shared<SilentLog>();
    } else {
        options.info_log = std::make_shared<DiagnosticsLog>(path);
    }
    std::shared_ptr<FileRoom> file_room;
    if (room->make) {
        file_room = std::make_shared<FileRoom>(*room);
        files = make_roomy_file_system(files, file_room);
    }
    // Above the retries of a full disk, which therefore repeat the same ciphertext.
    if (encryption) files = encryption->wrap(files);
    std::unique_ptr<rocksdb::Env> own_env =
        rocksdb::NewCompositeEnv(make_guarded_file_system(files));
    options.env = own_env.get();
    rocksdb::DB *opened = nullptr;
    Status status = rocksdb::DB::Open(options, path, &opened);
    if (!status.ok()) return make_status(status);
    if (file_room) file_room->serve(opened);
    auto *handle = new rocksdb_shim_db;
    handle->room = std::move(file_room);
    handle->env = std::move(own_env);
    handle->db.reset(opened);
    handle->errors = errors;
    handle->statistics = options.statistics;
    handle->encryption = std::move(encryption);
    handle->side_env = std::move(side_env);
    if (handle->encryption) status = handle->encryption->remove_leftovers();
    if (status.ok()) {
        *db = handle;
    } else {
        rocksdb_shim_db_free(handle);
    }
    return make_status(status);
}

rocksdb_shim_status rocksdb_shim_close(rocksdb_shim_db *db) {
    std::lock_guard<std::mutex> guard(db->mutex);
    if (!db->db) return make_status(Status::OK());
    // RocksDB waits for tables that are being merged.
    if (db->room) db->room->end_waiting();
    for (auto *iterator : db->iterators) iterator->iterator.reset();
    for (auto *view : db->views) {
        db->db->ReleaseSnapshot(view->snapshot);
        view->snapshot = nullptr;
    }
    db->iterators.clear();
    db->views.clear();
    Status status = db->db->Close();
    db->db.reset();
    return make_status(status);
}

void rocksdb_shim_db_free(rocksdb_shim_db *db) {
    rocksdb_shim_status status = rocksdb_shim_close(db);
    rocksdb_shim_status_free(&status);
    delete db;
}

rocksdb_shim_batch *rocksdb_shim_batch_new(size_t reserved_bytes) {
    return new rocksdb_shim_batch{rocksdb::WriteBatch(reserved_bytes)};
}

// A batch without a size limit, a save point or protection bytes cannot refuse these.

void rocksdb_shim_batch_put(
    rocksdb_shim_batch *batch, const void *key, size_t key_count, const void *value,
    size_t value_count) {
    (void)batch->batch.Put(slice(key, key_count), slice(value, value_count));
}

void rocksdb_shim_batch_delete(rocksdb_shim_batch *batch, const void *key, size_t key_count) {
    (void)batch->batch.Delete(slice(key, key_count));
}

void rocksdb_shim_batch_delete_range(
    rocksdb_shim_batch *batch, const void *from, size_t from_count, const void *to,
    size_t to_count) {
    (void)batch->batch.DeleteRange(slice(from, from_count), slice(to, to_count));
}

void rocksdb_shim_batch_free(rocksdb_shim_batch *batch) { delete batch; }

rocksdb_shim_status rocksdb_shim_write(rocksdb_shim_db *db, rocksdb_shim_batch *batch) {
    Status earlier = db->errors->first();
    if (!earlier.ok()) return make_status(earlier);
    count_nothing();
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    std::shared_lock<std::shared_mutex> lock(db->memtable_switch);
    return make_status(db->db->Write(options, &batch->batch));
}

rocksdb_shim_status rocksdb_shim_flush(rocksdb_shim_db *db, bool others_write) {
    if (others_write) let_merging_go_first(*db);
    Status earlier = db->errors->first();
    if (!earlier.ok()) return make_status(earlier);
    rocksdb::FlushOptions options;
    options.wait = true;
    options.allow_write_stall = true;
    std::shared_lock<std::shared_mutex> lock(db->memtable_switch);
    return make_status(db->db->Flush(options));
}

uint64_t rocksdb_shim_sequence(rocksdb_shim_db *db) { return db->db->GetLatestSequenceNumber(); }

bool rocksdb_shim_has_view_before(rocksdb_shim_db *db, uint64_t sequence) {
    std::lock_guard<std::mutex> guard(db->mutex);
    return std::any_of(db->views.begin(), db->views.end(), [&](const rocksdb_shim_view *view) {
        return view->snapshot->GetSequenceNumber() < sequence;
    });
}

rocksdb_shim_status rocksdb_shim_compact_range(
    rocksdb_shim_db *db, const void *lower, size_t lower_count, const void *upper,
    size_t upper_count) {
    Status status = db->errors->first();
    if (!status.ok()) return make_status(status);
    rocksdb::CompactRangeOptions options;
    // Rows that reached the last level under a view stay there otherwise, beside their tombstone.
    options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
    // Its flush would wait for compactions that may themselves wait for free space. That flush needs no
    // `memtable_switch`: an ingestion blocks all writes, so the next memtable stays empty.
    options.allow_write_stall = true;
    const Slice begin = slice(lower, lower_count), end = slice(upper, upper_count);
    ++db->manual_compactions;
    status = db->is_compaction_cancelled ? Status::Incomplete(Status::kManualCompactionPaused)
                                         : db->db->CompactRange(options, &begin, &end);
    --db->manual_compactions;
    return make_status(status);
}

void rocksdb_shim_cancel_compact_range(rocksdb_shim_db *db) {
    db->is_compaction_cancelled = true;
    if (db->manual_compactions == 0) return;
    // RocksDB waits for the compaction, which may be waiting for free space.
    if (db->room) db->room->end_waiting();
    db->db->DisableManualCompaction();
}

rocksdb_shim_status rocksdb_shim_table_new(
    rocksdb_shim_db *db, const char *path, rocksdb_shim_table **table) {
    rocksdb::Options options = db->db->GetOptions();
    // It is likely to be merged with what it hides: compressed for its level then, not now.
    options.compression_per_level.clear();
    options.listeners.clear();
    // There must be room for it beside all that keeps the database going: it fails without.
    options.env = db->side_env.get();
    auto writer = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(options), options);
    Status status = writer->Open(path);
    if (status.ok()) *table = new rocksdb_shim_table{std::move(writer)};
    return make_status(status);
}

rocksdb_shim_status rocksdb_shim_table_put(
    rocksdb_shim_table *table, const void *key, size_t key_count, const void *value,
    size_t value_count) {
    return make_status(table->writer->Put(slice(key, key_count), slice(value, value_count)));
}

uint64_t rocksdb_shim_table_bytes(rocksdb_shim_table *table) { return table->writer->FileSize(); }

rocksdb_shim_status rocksdb_shim_table_finish(
    rocksdb_shim_table *table, const void *from, size_t from_count, const void *to,
    size_t to_count) {
    // Keys of one file have one sequence number, and a tombstone hides lower ones only.
    Status status = table->writer->DeleteRange(slice(from, from_count), slice(to, to_count));
    return make_status(status.ok() ? table->writer->Finish() : status);
}

void rocksdb_shim_table_free(rocksdb_shim_table *table) { delete table; }

rocksdb_shim_status rocksdb_shim_ingest(
    rocksdb_shim_db *db, const char *const *paths, size_t path_count, const void *key,
    size_t key_count) {
    // Verified here and not by RocksDB, so that writes do not wait for it.
    const std::vector<std::string> files(paths, paths + path_count);
    for (const std::string &file : files) {
        Status verified = verify_table(db->side_env.get(), file, false);
        if (!verified.ok()) return make_status(verified);
    }
    constexpr int tables_of_a_snapshot = 16;
    let_merging_go_first(*db, tables_of_a_snapshot);
    // Most of the memtable goes now, while others write on.
    rocksdb_shim_status flushed = rocksdb_shim_flush(db, true);
    if (flushed.code != rocksdb_shim_ok) return flushed;
    // The rest goes while they wait. RocksDB flushes only if the memtable overlaps the new tables, so
    // it is made to: a memtable that holds entries from before and from behind an ingestion, and the
    // tables between them merged within level 0, look like corruption to 7.8's consistency check
    // (facebook/rocksdb#10922), and would stop the store. The lock keeps the overlapping key in the
    // active memtable until then. The write also ensures that no key is ingested with sequence number 0,
    // which compaction before 9.10 drops under a snapshot of the empty database.
    std::unique_lock<std::shared_mutex> lock(db->memtable_switch);
    rocksdb::WriteOptions unlogged;
    unlogged.disableWAL = true;
    std::string value;
    Status status = db->db->Get(rocksdb::ReadOptions(), slice(key, key_count), &value);
    if (status.ok()) {
        status = db->db->Put(unlogged, slice(key, key_count), value);
    } else if (status.IsNotFound()) {
        status = db->db->Delete(unlogged, slice(key, key_count));
    }
    if (!status.ok()) return make_status(status);
    rocksdb::IngestExternalFileOptions options;
    options.move_files = true;
    options.failed_move_fall_back_to_copy = false;
    options.write_global_seqno = false;
    return make_status(db->db->IngestExternalFile(files, options));
}

rocksdb_shim_status rocksdb_shim_make_directory(const char *path) {
    return make_status(rocksdb::Env::Default()->CreateDirIfMissing(path));
}

rocksdb_shim_status rocksdb_shim_remove_file(const char *path) {
    rocksdb::Env *env = rocksdb::Env::Default();
    return make_status(env->FileExists(path).ok() ? env->DeleteFile(path) : Status::OK());
}

rocksdb_shim_status rocksdb_shim_remove_directory(const char *path) {
    rocksdb::Env *env = rocksdb::Env::Default();
    if (!env->FileExists(path).ok()) return make_status(Status::OK());
    std::vector<std::string> names;
    Status status = env->GetChildren(path, &names);
    for (const std::string &name : names) {
        if (status.ok()) status = env->DeleteFile(std::string(path) + "/" + name);
    }
    return make_status(status.ok() ? env->DeleteDir(path) : status);
}

rocksdb_shim_status rocksdb_shim_get_persisted(
    rocksdb_shim_db *db, const void *key, size_t key_count, rocksdb_shim_value_sink sink,
    void *context) {
    rocksdb::ReadOptions options;
    options.read_tier = rocksdb::kPersistedTier;
    PinnableSlice value;
    Status status =
        db->db->Get(options, db->db->DefaultColumnFamily(), slice(key, key_count), &value);
    return deliver(status, value, sink, context);
}

rocksdb_shim_status rocksdb_shim_unpartitioned_tables(
    rocksdb_shim_db *db, rocksdb_shim_unpartitioned_sink sink, void *context) {
    return make_status(list_unpartitioned_tables(*db->db, sink, context));
}

void rocksdb_shim_tables(rocksdb_shim_db *db, rocksdb_shim_file_sink sink, void *context) {
    std::vector<rocksdb::LiveFileMetaData> files;
    db->db->GetLiveFilesMetaData(&files);
    for (const auto &file : files) {
        sink(context, (file.db_path + file.name).c_str(), file.size);
    }
}

rocksdb_shim_status rocksdb_shim_verify_table(rocksdb_shim_db *db, const char *path) {
    Status status;
    // Not every file system reads past the kernel's cache.
    for (const bool direct : {true, false}) {
        status = verify_table(db->side_env.get(), path, direct);
        if (!status.IsIOError() && !status.IsInvalidArgument()) break;
    }
    return make_status(status);
}

rocksdb_shim_status rocksdb_shim_stale_files(
    rocksdb_shim_db *db, const char *directory, rocksdb_shim_file_sink sink, void *context) {
    return make_status(db->encryption->list_stale(
        directory, [&](const std::string &path, uint64_t bytes) { sink(context, path.c_str(), bytes); }));
}

rocksdb_shim_status rocksdb_shim_reencrypt(
    rocksdb_shim_db *db, const char *name, bool (*proceed)(void *context, size_t bytes),
    void *context) {
    return make_status(
        db->encryption->reencrypt(name, [&](size_t bytes) { return proceed(context, bytes); }));
}

uint64_t rocksdb_shim_int_property(rocksdb_shim_db *db, const char *name) {
    uint64_t value = 0;
    return db->db->GetIntProperty(name, &value) ? value : 0;
}

uint64_t rocksdb_shim_ticker(rocksdb_shim_db *db, const char *name) {
    for (const auto &[ticker, known] : rocksdb::TickersNameMap) {
        if (known == name) return db->statistics->getTickerCount(ticker);
    }
    return 0;
}

uint64_t rocksdb_shim_approximate_bytes(
    rocksdb_shim_db *db, const void *lower, size_t lower_count, const void *upper,
    size_t upper_count) {
    rocksdb::Range range(
        rocksdb::Slice(static_cast<const char *>(lower), lower_count),
        rocksdb::Slice(static_cast<const char *>(upper), upper_count));
    uint64_t bytes = 0;
    return db->db->GetApproximateSizes(&range, 1, &bytes).ok() ? bytes : 0;
}

rocksdb_shim_view *rocksdb_shim_view_new(rocksdb_shim_db *db, bool fills_cache) {
    std::lock_guard<std::mutex> guard(db->mutex);
    auto *view = new rocksdb_shim_view{db, db->db->GetSnapshot(), fills_cache};
    db->views.insert(view);
    return view;
}

void rocksdb_shim_view_free(rocksdb_shim_view *view) {
    {
        std::lock_guard<std::mutex> guard(view->owner->mutex);
        if (view->snapshot) {
            view->owner->db->ReleaseSnapshot(view->snapshot);
            view->owner->views.erase(view);
        }
    }
    delete view;
}

rocksdb_shim_status rocksdb_shim_view_get(
    rocksdb_shim_view *view, const void *key, size_t key_count, rocksdb_shim_value_sink sink,
    void *context) {
    count_nothing();
    rocksdb::ReadOptions options;
    options.snapshot = view->snapshot;
    PinnableSlice value;
    rocksdb::DB *db = view->owner->db.get();
    Status status = db->Get(options, db->DefaultColumnFamily(), slice(key, key_count), &value);
    return deliver(status, value, sink, context);
}

rocksdb_shim_iterator *rocksdb_shim_iterator_new(
    rocksdb_shim_view *view, const void *lower, size_t lower_count, bool bounded,
    const void *upper, size_t upper_count) {
    auto *handle = new rocksdb_shim_iterator;
    handle->owner = view->owner;
    handle->lower = slice(lower, lower_count).ToString();
    handle->lower_slice = Slice(handle->lower);
    count_nothing();
    rocksdb::ReadOptions options;
    options.snapshot = view->snapshot;
    options.fill_cache = view->fills_cache;
    ScanGuard::prepare(options);
    options.iterate_lower_bound = &handle->lower_slice;
    if (bounded) {
        handle->upper = slice(upper, upper_count).ToString();
        handle->upper_slice = Slice(handle->upper);
        options.iterate_upper_bound = &handle->upper_slice;
    }
    std::lock_guard<std::mutex> guard(view->owner->mutex);
    handle->guard.run([&] { handle->iterator.reset(view->owner->db->NewIterator(options)); });
    view->owner->iterators.insert(handle);
    return handle;
}

void rocksdb_shim_iterator_free(rocksdb_shim_iterator *handle) {
    {
        std::lock_guard<std::mutex> guard(handle->owner->mutex);
        handle->owner->iterators.erase(handle);
        handle->iterator.reset();
    }
    delete handle;
}

void rocksdb_shim_iterator_seek(
    rocksdb_shim_iterator *handle, const void *key, size_t key_count) {
    if (!handle->guard.status().ok()) return;
    handle->guard.run([&] { handle->iterator->Seek(slice(key, key_count)); });
}

void rocksdb_shim_iterator_seek_backwards(
    rocksdb_shim_iterator *handle, const void *key, size_t key_count) {
    if (!handle->guard.status().ok()) return;
    handle->guard.run([&] { handle->iterator->SeekForPrev(slice(key, key_count)); });
}

bool rocksdb_shim_iterator_is_valid(const rocksdb_shim_iterator *handle) {
    return handle->guard.status().ok() && handle->iterator->Valid();
}

void rocksdb_shim_iterator_next(rocksdb_shim_iterator *handle) {
    handle->guard.run([&] { handle->iterator->Next(); });
}

void rocksdb_shim_iterator_previous(rocksdb_shim_iterator *handle) {
    handle->guard.run([&] { handle->iterator->Prev(); });
}

const uint8_t *rocksdb_shim_iterator_key(const rocksdb_shim_iterator *handle, size_t *count) {
    const Slice key = handle->iterator->key();
    *count = key.size();
    return reinterpret_cast<const uint8_t *>(key.data());
}

const uint8_t *rocksdb_shim_iterator_value(const rocksdb_shim_iterator *handle, size_t *count) {
    const Slice value = handle->iterator->value();
    *count = value.size();
    return reinterpret_cast<const uint8_t *>(value.data());
}

rocksdb_shim_status rocksdb_shim_iterator_status(const rocksdb_shim_iterator *handle) {
    // RocksDB's own error, where it has one, is more precise.
    const Status reported = handle->iterator->status();
    return make_status(reported.ok() ? handle->guard.status() : reported);
}

}  // extern "C"
