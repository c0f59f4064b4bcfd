#include "rocksdb_shim.h"

#include "database.h"
#include "database_options.h"
#include "diagnostics_log.h"
#include "file_checks.h"
#include "file_encryption.h"
#include "file_room.h"
#include "guarded_files.h"
#include "memtable.h"
#include "page_cache_files.h"
#include "table_layout.h"

#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>
#include <rocksdb/options.h>
#include <rocksdb/statistics.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>
#include <vector>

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

struct rocksdb_shim_batch {
    rocksdb::WriteBatch batch;
    UpcomingKeys keys;
};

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
    std::shared_ptr<rocksdb::FileSystem> files = page_cache_file_system();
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
    auto lookups = std::make_shared<LookupCache>();
    rocksdb::Options options = make_options(*settings, lookups);
    options.listeners.push_back(errors);
    auto cuts = std::make_shared<TableCuts>();
    options.sst_partitioner_factory = cuts;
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
    handle->cuts = cuts;
    handle->lookups = lookups;
    handle->level0 = std::make_unique<Level0Limits>(*handle);
    handle->pacer = std::make_unique<WritePacer>(*handle);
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
    if (!db->db) return make_status(Status::OK());
    // RocksDB waits for tables that are being merged.
    if (db->room) db->room->end_waiting();
    release_readers(*db);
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
    return new rocksdb_shim_batch{rocksdb::WriteBatch(reserved_bytes), UpcomingKeys(reserved_bytes)};
}

// A batch without a size limit, a save point or protection bytes cannot refuse these.

void rocksdb_shim_batch_put(
    rocksdb_shim_batch *batch, const void *key, size_t key_count, const void *value,
    size_t value_count) {
    (void)batch->batch.Put(slice(key, key_count), slice(value, value_count));
    batch->keys.add(slice(key, key_count));
}

void rocksdb_shim_batch_delete(rocksdb_shim_batch *batch, const void *key, size_t key_count) {
    (void)batch->batch.Delete(slice(key, key_count));
    batch->keys.add(slice(key, key_count));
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
    db->pacer->wait_before_write(batch->batch.GetDataSize());
    db->level0->defer_compaction(db->pacer->is_behind());
    db->level0->review();
    const auto lock = db->writes.share();
    std::optional<LookupCache::RangeChange> change;
    if (batch->batch.HasDeleteRange()) change.emplace(*db->lookups);
    const UpcomingKeys::Announcement announcement(batch->keys);
    return make_status(db->db->Write(options, &batch->batch));
}

rocksdb_shim_status rocksdb_shim_flush(rocksdb_shim_db *db, bool others_write) {
    if (others_write) db->level0->wait_before_flush();
    return make_status(db->flush());
}

uint64_t rocksdb_shim_sequence(rocksdb_shim_db *db) { return db->db->GetLatestSequenceNumber(); }

rocksdb_shim_status rocksdb_shim_compact_range(
    rocksdb_shim_db *db, const void *lower, size_t lower_count, const void *upper,
    size_t upper_count) {
    Status status = db->errors->first();
    if (!status.ok()) return make_status(status);
    rocksdb::CompactRangeOptions options;
    // Rows that reached the last level under a view stay there otherwise, beside their tombstone.
    options.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
    // Its flush would wait for compactions that may themselves wait for free space.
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

rocksdb_shim_status rocksdb_shim_make_directory(const char *path) {
    return make_status(rocksdb::Env::Default()->CreateDirIfMissing(path));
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
    if (db->db->GetIntProperty(name, &value)) return value;
    std::string text;
    return db->db->GetProperty(name, &text) ? std::strtoull(text.c_str(), nullptr, 10) : 0;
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

}  // extern "C"
