// moves DIRECTORY SEED ROUND [encrypted]: checks that a store has the rows of all earlier rounds, and then writes,
// deletes and ingests those of this round. debian_test.py changes the RocksDB version between rounds.
#include "rocksdb_shim.h"

#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>
#include <random>
#include <string>
#include <utility>
#include <vector>

namespace {

/// Each key with the seed of its value.
using Rows = std::map<std::string, uint64_t>;
/// Enough for a level between level 0 and the last one.
constexpr uint64_t key_count = 30000;

void require(bool condition, const std::string &failure) {
    if (condition) return;
    fprintf(stderr, "%s\n", failure.c_str());
    _Exit(1);
}

void require(rocksdb_shim_status status) { require(status.code == 0, status.message ? status.message : ""); }

/// Keys are long, so that records of the MANIFEST span its blocks.
std::string key(uint64_t number) { return std::to_string(1000000 + number) + std::string(number % 400, 'k'); }

/// Begins with its seed, and does not compress.
std::string value(uint64_t seed) {
    uint64_t words[200];
    for (uint64_t &word : words) word = std::exchange(seed, seed * 6364136223846793005 + 1442695040888963407);
    return std::string(reinterpret_cast<const char *>(words), sizeof words);
}

uint64_t seed_of(const std::string &bytes) {
    uint64_t seed = 0;
    bytes.copy(reinterpret_cast<char *>(&seed), sizeof seed);
    require(bytes == value(seed), "a value has changed");
    return seed;
}

void settle(rocksdb_shim_db *db) {
    require(rocksdb_shim_flush(db, false));
    while (rocksdb_shim_int_property(db, "rocksdb.compaction-pending")
           || rocksdb_shim_int_property(db, "rocksdb.num-running-compactions")) {
        usleep(5000);
    }
}

/// Makes the changes of one round in `rows`, and in `db` unless that is null.
void play(uint64_t seed, Rows &rows, rocksdb_shim_db *db, const std::string &directory) {
    std::mt19937_64 random(seed);
    std::vector<rocksdb_shim_view *> views;
    for (int step = 0; step < 60; ++step) {
        uint64_t action = random() % 20, start = key_count + random() % key_count, end = start + 1 + random() % 3000;
        // Steps 1 to 16 write a tombstone, and rows for two tables over it. Step 17 deletes these under a view, so the
        // next compaction cuts at the same key. RocksDB 9.10 then writes the key type that 7.8 does not know.
        if (step <= 20) action = 19;
        if (step == 1 || step == 17) {
            action = 1, start = 0, end = key_count;
            if (db) views.push_back(rocksdb_shim_view_new(db, false));
        }
        if (rows.empty()) action = 0, start = key_count, end = 2 * key_count;
        const std::string lower = key(start), upper = key(end);
        if (action < 3) rows.erase(rows.lower_bound(lower), rows.lower_bound(upper));
        if (action == 0) {
            for (uint64_t number = start; number < end; ++number) rows[key(number)] = random();
            if (!db) continue;
            auto *files = rocksdb_shim_replacement_new(db, (directory + ".incoming").c_str(), 2 << 20);
            rocksdb_shim_replacement_cover(files, lower.data(), lower.size(), upper.data(), upper.size());
            for (auto row = rows.lower_bound(lower); row != rows.lower_bound(upper); ++row) {
                const std::string name = row->first, bytes = value(row->second);
                require(rocksdb_shim_replacement_put(files, name.data(), name.size(), bytes.data(), bytes.size()));
            }
            require(rocksdb_shim_replacement_install(files));
            rocksdb_shim_replacement_free(files);
            continue;
        }
        rocksdb_shim_batch *batch = rocksdb_shim_batch_new(0);
        if (action < 3) rocksdb_shim_batch_delete_range(batch, lower.data(), lower.size(), upper.data(), upper.size());
        for (int count = 0; count < 400; ++count) {
            uint64_t number = random() % key_count + (step >= 1 && step <= 16 ? 0 : key_count);
            if (count < 2) number = count * key_count;
            const std::string name = key(number), bytes = value(rows[name] = random());
            rocksdb_shim_batch_put(batch, name.data(), name.size(), bytes.data(), bytes.size());
        }
        if (db) require(rocksdb_shim_write(db, batch));
        rocksdb_shim_batch_free(batch);
        if (db && step <= 20) settle(db);
    }
    for (auto *view : views) rocksdb_shim_view_free(view);
}

void compare(rocksdb_shim_db *db, const Rows &expected) {
    rocksdb_shim_view *view = rocksdb_shim_view_new(db, true);
    rocksdb_shim_iterator *iterator = rocksdb_shim_iterator_new(view, "", 0, false, "", 0);
    const auto read = [&](auto part) {
        size_t count;
        const uint8_t *bytes = part(iterator, &count);
        return std::string(bytes, bytes + count);
    };
    Rows scanned, fetched;
    for (rocksdb_shim_iterator_seek(iterator, "", 0); rocksdb_shim_iterator_is_valid(iterator);
         rocksdb_shim_iterator_next(iterator)) {
        scanned[read(rocksdb_shim_iterator_key)] = seed_of(read(rocksdb_shim_iterator_value));
    }
    require(rocksdb_shim_iterator_status(iterator));
    require(scanned == expected, "a scan finds other rows than were written");
    for (uint64_t number = 0; number < 2 * key_count + 3000; ++number) {
        const std::string name = key(number);
        std::string found;
        require(rocksdb_shim_view_get(view, name.data(), name.size(), [](void *target, const void *bytes, size_t count) {
            static_cast<std::string *>(target)->assign(static_cast<const char *>(bytes), count);
        }, &found));
        if (!found.empty()) fetched[name] = seed_of(found);
    }
    require(fetched == expected, "lookups find other rows than were written");
    rocksdb_shim_iterator_free(iterator);
    rocksdb_shim_view_free(view);
}

/// Every file has the same key.
bool find_key(void *, const uint8_t *, uint8_t *bytes) { return memset(bytes, 7, rocksdb_shim_key_bytes); }

bool make_key(void *, uint8_t *label, uint8_t *bytes) {
    memset(label, 1, rocksdb_shim_label_bytes);
    return find_key(nullptr, label, bytes);
}

}  // namespace

int main(int count, char **words) {
    const uint64_t seed = strtoull(words[2], nullptr, 10), round = strtoull(words[3], nullptr, 10);
    rocksdb_shim_settings settings{};
    settings.create_if_missing = round == 0;
    settings.cache_bytes = 32 << 20;
    settings.memtable_bytes = 1 << 20;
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
    settings.background_jobs = round == 0 ? 2 : 3;
    settings.open_files_max = -1;
    const rocksdb_shim_room room{};
    const rocksdb_shim_keys keys{count > 4 ? make_key : nullptr, find_key, [](void *, const uint8_t *) { return true; }, nullptr};
    rocksdb_shim_found found;
    rocksdb_shim_db *db;
    require(rocksdb_shim_open(words[1], &settings, &room, &keys, &found, &db));

    Rows rows;
    for (uint64_t earlier = 0; earlier < round; ++earlier) play(seed + earlier, rows, nullptr, "");
    compare(db, rows);
    play(seed + round, rows, db, words[1]);
    compare(db, rows);
    require(rocksdb_shim_flush(db, false));
    // As in a crash: compactions are still running.
    _Exit(0);
}
