// Moves staged table files into the database (docs/formats/storage-engine.md, "Ingestion").
#pragma once

#include "database.h"

#include <string>
#include <vector>

/// A finished file, with a range tombstone over its span.
struct StagedTable {
    std::string path;
    KeySpan span;
    uint64_t bytes;
    bool has_rows;
};

/// False also if the span cannot be read.
bool is_empty(rocksdb_shim_db &db, const KeySpan &span);

class Ingestion {
   public:
    /// - large_bytes: from this total on, it is worth some work to reach the last level.
    Ingestion(rocksdb_shim_db &db, uint64_t large_bytes) : db_(db), large_bytes_(large_bytes) {}
    Ingestion(const Ingestion &) = delete;
    ~Ingestion() { db_.cuts->set(this, {}); }

    void add(StagedTable table);
    uint64_t bytes() const { return bytes_; }

    /// Makes room in the tree. Changes no row.
    rocksdb::Status prepare();
    /// Atomic and durable.
    rocksdb::Status run();

   private:
    void drop_deleted_rows();
    void split_straddling_tables();
    void wait_for_compactions(uint64_t seconds_max);
    std::vector<KeySpan> spans_to_mask() const;
    rocksdb::Status flush_and_ingest();
    uint64_t fresh_bytes_between(const std::string &smallest, const std::string &largest) const;

    rocksdb_shim_db &db_;
    const uint64_t large_bytes_;
    std::vector<StagedTable> tables_;
    /// The tables of a large ingestion that hide no row, and so can go to the last level.
    std::vector<StagedTable> fresh_;
    uint64_t bytes_ = 0;
};
