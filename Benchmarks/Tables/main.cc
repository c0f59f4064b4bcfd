// Replays a node's rows into a scaled-down LSM tree, and counts what writes and reads cost under other RocksDB
// options (docs/decisions/0015-small-stores-are-compressed-lightly.md).
//
//     shim=Sources/Platform/RocksDBShim
//     clang++ -std=c++17 -O2 -I$shim -I$shim/include -o tables Benchmarks/Tables/main.cc $shim/*.cc -lrocksdb -lcrypto
//     ./tables STATE NEW_DIRECTORY SCALE CACHE_MIB VARIANT...
//
// STATE is the `state` directory of a stopped node. Rows that it has compacted have lost their order and are left
// out, so load no more than four memtables hold. Memtables, levels, files and the cache are divided by SCALE; blocks are not.
// SCALE 1 compares table formats: it counts one compaction of all rows to a deep level, and reads with 512 KiB.
// A VARIANT is a RocksDB option string with unscaled sizes, which may be empty, or start with `unfiltered;`
// (no filter over index terms) or `separate;` (no file holds rows of two tables).

#include "database_options.h"
#include "guarded_cache.h"
#include "guarded_files.h"

#include <rocksdb/cache.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/slice_transform.h>
#include <rocksdb/utilities/debug.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <ctime>
#include <fstream>
#include <random>
#include <thread>

using namespace rocksdb;
using Rows = std::vector<KeyVersion>;

namespace {

void check(const Status &status) {
    if (status.ok()) return;
    fprintf(stderr, "%s\n", status.ToString().c_str());
    _Exit(1);
}

// docs/formats/record-tables.md
bool is_record(const Slice &key) { return key[0] == 1; }
bool is_term(const Slice &key) { return key.size() > 5 && key[0] == 0x0D && key[5] == 4; }

/// As a prefix extractor, it puts every other key into the filter whole.
struct AllButTerms final : SliceTransform {
    const char *Name() const override { return "AllButTerms"; }
    Slice Transform(const Slice &key) const override { return key; }
    bool InDomain(const Slice &key) const override { return !is_term(key); }
};

struct Compactions final : EventListener {
    std::atomic<uint64_t> rows{0};
    void OnCompactionCompleted(DB *, const CompactionJobInfo &job) override {
        rows += job.stats.num_input_records;
    }
};

/// The totals of the process, or the I/O of `thread-self`, at the time of construction.
struct Usage {
    double read = 0, written = 0, reads = 0, microseconds = clock() * 1e6 / CLOCKS_PER_SEC;
    explicit Usage(const std::string &whose = "self") {
        std::string name;
        std::ifstream("/proc/" + whose + "/io") >> name >> read >> name >> written >> name >> reads;
    }
};

Rows rows_in_write_order(const char *state) {
    DB *db;
    check(DB::OpenForReadOnly(Options(), state, &db));
    Rows rows;
    check(GetAllKeyVersions(db, "", "", SIZE_MAX, &rows));
    delete db;
    std::sort(rows.begin(), rows.end(), [](auto &a, auto &b) { return a.sequence < b.sequence; });
    rows.erase(rows.begin(), std::find_if(rows.begin(), rows.end(), [](auto &row) { return row.sequence; }));
    if (rows.empty()) check(Status::Aborted("STATE is empty or compacted"));
    return rows;
}

/// The defaults of `RocksDBSettings`.
rocksdb_shim_settings settings_with(size_t cache_bytes) {
    rocksdb_shim_settings settings{};
    settings.create_if_missing = true;
    settings.cache_bytes = cache_bytes / 5 * 4;
    settings.memtable_bytes = std::min<size_t>(64 << 20, settings.cache_bytes / 6);
    settings.memtable_count = 3;
    settings.compression = rocksdb_shim_compression_lz4;
    settings.deep_compression = rocksdb_shim_compression_zstd;
    settings.bloom_bits_per_key = 10;
    settings.block_bytes = 16 << 10;
    settings.partition_bytes = 8 << 10;
    settings.table_format_version = 5;
    settings.level0_compaction_trigger = 4;
    settings.deletion_window = 1024;
    settings.deletion_trigger = 512;
    settings.background_jobs = 2;
    settings.open_files_max = -1;
    return settings;
}

Options scaled_options(std::string variant, size_t scale, size_t cache_bytes) {
    Options base = make_options(settings_with(cache_bytes)), options;
    const std::string first = variant.substr(0, variant.find(';'));
    if (first == "unfiltered") {
        base.prefix_extractor = std::make_shared<AllButTerms>();
        variant.replace(0, first.size(), "block_based_table_factory={whole_key_filtering=false}");
    } else if (first == "separate") {
        base.sst_partitioner_factory = NewSstPartitionerFixedPrefixFactory(5);
        variant.erase(0, first.size() + 1);
    }
    check(GetOptionsFromString(base, variant, &options));
    options.write_buffer_size /= scale;
    options.max_bytes_for_level_base /= scale;
    options.target_file_size_base /= scale;
    options.max_compaction_bytes /= scale;
    options.blob_file_size /= scale;
    // Memtables are charged in units too large to scale, so one is subtracted instead.
    options.write_buffer_manager = nullptr;
    const auto cache = NewLRUCache(cache_bytes / 5 * 4 / scale - options.write_buffer_size, 0);
    options.table_factory->GetOptions<BlockBasedTableOptions>()->block_cache = make_guarded_cache(cache);
    options.arena_block_size = 4096;
    options.info_log_level = ERROR_LEVEL;
    options.error_if_exists = true;
    return options;
}

uint64_t property(DB &db, const std::string &name) {
    uint64_t value = 0;
    db.GetIntProperty("rocksdb." + name, &value);
    return value;
}

/// Compaction finishes after each flush, so that the counts do not depend on the machine.
void load(DB &db, const Rows &rows) {
    WriteOptions unlogged;
    unlogged.disableWAL = true;
    WriteBatch batch;
    std::string previous;
    for (const KeyVersion &row : rows) {
        if (is_record(row.user_key)) (void)db.Get(ReadOptions(), row.user_key, &previous);
        check(row.type == 1 ? batch.Put(row.user_key, row.value) : batch.Delete(row.user_key));
        if (batch.Count() < 100 && &row != &rows.back()) continue;
        check(db.Write(unlogged, &batch));
        batch.Clear();
        while (property(db, "num-immutable-mem-table") || property(db, "compaction-pending")
               || property(db, "num-running-compactions")) {
            std::this_thread::sleep_for(std::chrono::milliseconds(2));
        }
    }
}

template <typename Read>
void measure(const char *name, const Rows &rows, bool (*wanted)(const Slice &), Read read) {
    constexpr int warm_up = 500, count = 2000;
    std::mt19937 chance(1);
    Usage before;
    for (int done = -warm_up; done < count;) {
        const std::string &key = rows[chance() % rows.size()].user_key;
        if (!wanted(key)) continue;
        read(key);
        if (++done == 0) before = Usage();
    }
    const Usage after;
    printf(
        "  %s: %.2f reads, %.0f bytes, %.0f µs\n", name, (after.reads - before.reads) / count,
        (after.read - before.read) / count, (after.microseconds - before.microseconds) / count);
}

void run(const Rows &rows, const char *path, Options options, bool compacts_once) {
    const auto env = NewCompositeEnv(make_guarded_file_system(FileSystem::Default()));
    options.env = env.get();
    const auto compactions = std::make_shared<Compactions>();
    options.listeners.push_back(compactions);
    if (compacts_once) {
        options.level0_file_num_compaction_trigger = 30;
        options.compression_per_level[1] = options.compression_per_level.back();
    }
    DB *db;
    check(DB::Open(options, path, &db));
    Usage before;
    const Usage idle("thread-self");
    load(*db, rows);
    const double writer_reads = Usage("thread-self").reads - idle.reads;
    if (compacts_once) {
        check(db->Flush(FlushOptions()));
        before = Usage();
        check(db->CompactRange(CompactRangeOptions(), nullptr, nullptr));
        options.table_factory->GetOptions<BlockBasedTableOptions>()->block_cache->SetCapacity(512 << 10);
    }
    const Usage after;
    const double records =
        std::count_if(rows.begin(), rows.end(), [](auto &row) { return is_record(row.user_key); });
    printf(
        "  per record: %.1f rows, %.0f compacted, %.0f bytes written, %.2f reads, %.0f µs, %.0f bytes on disk\n",
        rows.size() / records, compactions->rows / records, (after.written - before.written) / records,
        (after.reads - before.reads) / records, (after.microseconds - before.microseconds) / records,
        (property(*db, "live-sst-files-size") + property(*db, "live-blob-file-size")) / records);
    printf("  get before each put: %.2f reads\n", writer_reads / records);
    std::string value;
    const auto get = [&](const std::string &key) {
        const Status status = db->Get(ReadOptions(), key, &value);
        if (!status.IsNotFound()) check(status);
    };
    measure("get", rows, is_record, get);
    measure("get of an absent key", rows, is_record, [&](auto &key) { get(key + 'x'); });
    measure("seek", rows, is_term, [&](auto &key) {
        ReadOptions all;
        all.total_order_seek = true;
        const std::unique_ptr<Iterator> terms(db->NewIterator(all));
        terms->Seek(key);
        check(terms->status());
    });
    delete db;
    check(DestroyDB(path, options));
}

}  // namespace

int main(int count, char **arguments) {
    if (count < 6 || atoi(arguments[3]) < 1 || atoi(arguments[4]) < 1) {
        check(Status::InvalidArgument("usage: tables STATE NEW_DIRECTORY SCALE CACHE_MIB VARIANT..."));
    }
    count_nothing();
    is_reading_thread = true;
    const Rows rows = rows_in_write_order(arguments[1]);
    const size_t scale = atoi(arguments[3]), cache_bytes = size_t(atoi(arguments[4])) << 20;
    for (int i = 5; i < count; ++i) {
        printf("%s\n", *arguments[i] ? arguments[i] : "defaults");
        run(rows, arguments[2], scaled_options(arguments[i], scale, cache_bytes), scale == 1);
        fflush(stdout);
    }
}
