// What a memtable costs the record store: the shim's own, or RocksDB's skip list. CPU of the calling thread.
//
//     shim=Sources/Platform/RocksDBShim
//     g++ -std=c++17 -O2 -I$shim -o memtable Benchmarks/Memtable/main.cc $shim/memtable.cc -lrocksdb
//     ./memtable (own|skiplist) (put|get|miss|next|previous|seek) [KEYS] [BATCHES]
//
// Instructions, to be divided by what it says it did:
//
//     valgrind --tool=callgrind --toggle-collect='measured*' ./memtable own put 4000 20

#include "memtable.h"

#include <rocksdb/db.h>
#include <rocksdb/perf_level.h>

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <random>
#include <set>
#include <string>
#include <vector>

namespace {

constexpr int puts_per_batch = 64;
std::mt19937_64 generator(1);

std::string big_endian(uint64_t number, int count) {
    std::string bytes;
    while (count-- > 0) bytes.push_back(char(number >> (8 * count)));
    return bytes;
}

std::string noise(int count) {
    std::string bytes;
    while (count-- > 0) bytes.push_back(char(generator()));
    return bytes;
}

/// A row of `current`, or the beginning of one of `history` (docs/formats/record-tables.md).
std::string key(char table, int number) {
    char name[32];
    snprintf(name, sizeof name, "patient/%010d", number);
    return table + big_endian(1, 4) + name + std::string("\0\1", 2);
}

/// Rows of a batch of puts, in the order of their keys: the new version, the old one and the change.
rocksdb::WriteBatch batch(const std::vector<int> &numbers) {
    static uint64_t revision = 1;
    std::map<std::string, std::string> rows;
    for (int number : numbers) {
        ++revision;
        rows[key(1, number)] = noise(290);
        rows[key(2, number) + big_endian(revision, 12)] = noise(290);
        rows[char(3) + big_endian(1, 4) + big_endian(revision, 12)] = noise(40);
    }
    rows[char(10) + big_endian(1, 4)] = noise(60);
    rocksdb::WriteBatch batch;
    for (const auto &row : rows) batch.Put(row.first, row.second);
    return batch;
}

void require(bool holds, const char *what) {
    if (holds) return;
    fprintf(stderr, "%s\n", what);
    exit(1);
}

}  // namespace

__attribute__((noinline)) void measured(const std::function<void()> &body) { body(); }

int main(int count, char **arguments) {
    const std::string kind = count > 1 ? arguments[1] : "", what = count > 2 ? arguments[2] : "";
    const int keys = count > 3 ? atoi(arguments[3]) : 40'000;
    const int batches = count > 4 ? atoi(arguments[4]) : 200;
    const std::set<std::string> known = {"put", "get", "miss", "next", "previous", "seek"};
    require((kind == "own" || kind == "skiplist") && known.count(what) && keys > 0 && batches > 0,
            "usage: memtable (own|skiplist) (put|get|miss|next|previous|seek) [KEYS] [BATCHES]");

    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable);
    rocksdb::Options options;
    options.create_if_missing = true;
    options.write_buffer_size = size_t(1) << 30;
    if (kind == "own") {
        options.memtable_factory = make_memtable_factory(options);
        options.allow_concurrent_memtable_write = false;
    }
    const std::string path =
        std::filesystem::temp_directory_path() / ("memtable-" + std::to_string(getpid()));
    rocksdb::DB *opened = nullptr;
    require(rocksdb::DB::Open(options, path, &opened).ok(), "no database");
    std::unique_ptr<rocksdb::DB> db(opened);
    rocksdb::WriteOptions unlogged;
    unlogged.disableWAL = true;
    const auto write = [&](rocksdb::WriteBatch rows) {
        require(db->Write(unlogged, &rows).ok(), "not written");
    };
    for (int first = 0; first < keys; first += 500) {
        std::vector<int> numbers;
        for (int i = first; i < std::min(first + 500, keys); ++i) numbers.push_back(i);
        write(batch(numbers));
    }

    double spent = 0;
    const auto measure = [&](const std::function<void()> &body) {
        timespec from, to;
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
        measured(body);
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
        spent += (to.tv_sec - from.tv_sec) * 1e6 + (to.tv_nsec - from.tv_nsec) / 1e3;
    };
    std::unique_ptr<rocksdb::Iterator> iterator;
    for (int i = 0; i < batches; ++i) {
        std::vector<int> numbers;
        while (numbers.size() < puts_per_batch) numbers.push_back(generator() % keys);
        rocksdb::WriteBatch rows = batch(numbers);
        if (what == "put") {
            measure([&] { require(db->Write(unlogged, &rows).ok(), "not written"); });
            continue;
        }
        write(rows);
        iterator.reset(db->NewIterator(rocksdb::ReadOptions()));
        iterator->Seek(key(1, keys / 2));
        std::vector<std::string> names;
        for (int number : numbers) names.push_back(key(1, number) + (what == "miss" ? "x" : ""));
        measure([&] {
            for (const std::string &name : names) {
                if (what == "next") {
                    iterator->Next();
                } else if (what == "previous") {
                    iterator->Prev();
                } else if (what == "seek") {
                    iterator->Seek(name);
                } else {
                    rocksdb::PinnableSlice value;
                    const auto status = db->Get(
                        rocksdb::ReadOptions(), db->DefaultColumnFamily(), name, &value);
                    require(status.ok() == (what == "get"), "a wrong answer");
                }
            }
        });
    }
    const int done = batches * puts_per_batch;
    uint64_t bytes = 0, rows = 0;
    db->GetIntProperty("rocksdb.cur-size-active-mem-table", &bytes);
    db->GetIntProperty("rocksdb.num-entries-active-mem-table", &rows);
    printf("%s, %s: %d, %.2f µs each; %.0f bytes a row\n", kind.c_str(), what.c_str(), done,
           spent / done, double(bytes) / rows);
    iterator.reset();
    db.reset();
    rocksdb::DestroyDB(path, options);
}
