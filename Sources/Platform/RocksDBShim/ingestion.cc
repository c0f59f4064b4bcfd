#include "ingestion.h"

#include "database_options.h"
#include "scan_guard.h"

#include <rocksdb/perf_context.h>
#include <rocksdb/snapshot.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <thread>
#include <utility>

using rocksdb::Status;

namespace {

enum class Found { nothing, deletions, row, unknown };

Found probe(rocksdb_shim_db &db, const KeySpan &span, bool ignores_range_deletions) {
    const rocksdb::Slice upper(span.upper);
    rocksdb::ReadOptions options;
    options.iterate_upper_bound = &upper;
    options.ignore_range_deletions = ignores_range_deletions;
    // So many deleted rows give an error instead of a long scan.
    options.max_skippable_internal_keys = 1000;
    ScanGuard::prepare(options);
    ScanGuard guard;
    std::unique_ptr<rocksdb::Iterator> rows;
    guard.run([&] { rows.reset(db.db->NewIterator(options)); });
    uint64_t &deletions = rocksdb::get_perf_context()->internal_delete_skipped_count;
    deletions = 0;
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    guard.run([&] { rows->Seek(span.lower); });
    count_nothing();
    if (!rows->status().ok() || !guard.status().ok()) return Found::unknown;
    if (rows->Valid()) return Found::row;
    return deletions > 0 ? Found::deletions : Found::nothing;
}

}  // namespace

bool is_empty(rocksdb_shim_db &db, const KeySpan &span) {
    const Found found = probe(db, span, false);
    return found == Found::nothing || found == Found::deletions;
}

void Ingestion::add(StagedTable table) {
    bytes_ += table.bytes;
    tables_.push_back(std::move(table));
}

Status Ingestion::prepare() {
    if (bytes_ >= large_bytes_) {
        std::vector<std::string> cuts;
        for (const StagedTable &table : tables_) {
            if (!is_empty(db_, table.span)) continue;
            fresh_.push_back(table);
            cuts.push_back(table.span.lower);
        }
        db_.cuts->set(this, std::move(cuts));
        drop_deleted_rows();
        wait_for_compactions(60);
        split_straddling_tables();
    }
    db_.level0->wait_before_ingestion();
    return db_.errors->first();
}

Status Ingestion::run() {
    std::lock_guard<std::mutex> guard(db_.ingestion);
    db_.level0->wait_before_ingestion();
    if (fresh_.empty() && int(tables_.size()) <= Level0Limits::ingested_files_ordinary) {
        return flush_and_ingest();
    }
    // No file can join a level within the bounds of a compaction into it, and the flush could start one.
    Status status = db_.level0->pause();
    if (status.ok()) {
        // Short, because the caller may hold up others by now.
        wait_for_compactions(5);
        split_straddling_tables();
        status = flush_and_ingest();
    }
    db_.cuts->set(this, {});
    const Status resumed = db_.level0->resume();
    return status.ok() ? resumed : status;
}

uint64_t Ingestion::fresh_bytes_between(
    const std::string &smallest, const std::string &largest) const {
    uint64_t bytes = 0;
    for (const StagedTable &table : fresh_) {
        if (smallest < table.span.lower && table.span.upper <= largest) bytes += table.bytes;
    }
    return bytes;
}

/// A single deleted row under the files has them all rewritten (`spans_to_mask`), and a restore begins by deleting the
/// index of the empty base. Compacting a store that is smaller than one file costs far less.
void Ingestion::drop_deleted_rows() {
    const auto is_small = [&] {
        uint64_t stored = 0;
        return db_.db->GetIntProperty(rocksdb::DB::Properties::kLiveSstFilesSize, &stored)
            && stored <= large_bytes_;
    };
    const auto has_deleted_rows = [&](const StagedTable &table) {
        return table.has_rows && probe(db_, table.span, true) != Found::nothing;
    };
    if (!is_small() || std::none_of(fresh_.begin(), fresh_.end(), has_deleted_rows)) return;
    // On a full disk it would wait for free space.
    uint64_t free_bytes = 0;
    if (!db_.env->GetFreeSpace(db_.db->GetName(), &free_bytes).ok()) return;
    if (free_bytes < 4 * large_bytes_ || !db_.flush().ok() || !is_small()) return;
    // All of it, for the other groups of the same restore. A failure that matters is a background error.
    rocksdb_shim_status status = rocksdb_shim_compact_range(&db_, "", 0, "\xFF", 1);
    rocksdb_shim_status_free(&status);
}

/// In the last level such a table keeps the files out. Higher up, its next compaction would rewrite them all.
void Ingestion::split_straddling_tables() {
    rocksdb::ColumnFamilyMetaData tree;
    db_.db->GetColumnFamilyMetaData(&tree);
    for (const auto &level : tree.levels) {
        const auto &files = level.files;
        for (size_t i = 0; level.level > 0 && i < files.size(); ++i) {
            const auto &file = files[i];
            if (fresh_bytes_between(file.smallestkey, file.largestkey) < 2 * file.size) continue;
            // `CompactFiles` would also take every table that touches this one, and cannot be cancelled.
            if (i > 0 && files[i - 1].largestkey == file.smallestkey) continue;
            if (i + 1 < files.size() && files[i + 1].smallestkey == file.largestkey) continue;
            // On a full disk it would wait for free space.
            uint64_t free_bytes = 0;
            if (!db_.env->GetFreeSpace(file.db_path, &free_bytes).ok()) return;
            if (free_bytes < 4 * file.size + large_bytes_ || !db_.errors->first().ok()) return;
            rocksdb::CompactionOptions options;
            options.compression = rocksdb::kDisableCompressionOption;  // That of the level.
            // Refused if another compaction has taken the table. Other failures are background errors.
            (void)db_.db->CompactFiles(options, {file.name}, level.level);
        }
    }
}

/// The wait is short compared with compacting the files, which is the price of not waiting.
void Ingestion::wait_for_compactions(uint64_t seconds_max) {
    using Clock = std::chrono::steady_clock;
    const auto end =
        Clock::now() + std::chrono::seconds(std::min(seconds_max, 2 * bytes_ / large_bytes_));
    while (Clock::now() < end && !(db_.room && db_.room->is_waiting())) {
        std::vector<rocksdb::LiveFileMetaData> files;
        db_.db->GetLiveFilesMetaData(&files);
        std::set<std::string> bounds;
        for (const auto &file : files) {
            if (file.being_compacted) bounds.insert({file.smallestkey, file.largestkey});
        }
        if (bounds.empty() || fresh_bytes_between(*bounds.begin(), *bounds.rbegin()) < large_bytes_) {
            return;
        }
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
}

/// RocksDB 7.8 rewrites every file of the last level whose sequence number is not 0. A file that overlaps nothing
/// can have that number, but older views would see it. Returns no spans if masks cannot prevent that, or gain little.
std::vector<KeySpan> Ingestion::spans_to_mask() const {
    std::vector<KeySpan> spans;
    if (bytes_ < large_bytes_ / 128) return spans;
    for (const StagedTable &table : tables_) {
        if (!table.has_rows) continue;
        if (probe(db_, table.span, true) == Found::nothing) {
            spans.push_back(table.span);
        } else if (probe(db_, table.span, false) != Found::row) {
            // A view may still see the deleted rows, or a compaction may drop them before RocksDB looks. Only a
            // live row is sure to give the file a new sequence number.
            return {};
        }
    }
    return spans;
}

Status Ingestion::flush_and_ingest() {
    const std::vector<KeySpan> masked = spans_to_mask();
    db_.masks.forget_before(oldest_view_epoch(db_));
    // Most of the memtable goes now, while others write on.
    Status status = db_.flush();
    if (!status.ok()) return status;
    // The rest goes while they wait. A memtable that holds entries from before and after an ingestion, and the
    // tables between them compacted within level 0, look like corruption to 7.8's consistency check
    // (facebook/rocksdb#10922), and would stop the store.
    const auto blocked = db_.writes.block();
    if (!masked.empty() && db_.db->GetLatestSequenceNumber() == 0) {
        // The database is empty. Later views must not have sequence number 0 (see below).
        rocksdb::WriteOptions unlogged;
        unlogged.disableWAL = true;
        status = db_.db->Delete(unlogged, "");
    }
    if (status.ok()) status = db_.flush();
    if (!status.ok()) return status;
    // Before 9.10, compaction drops keys with sequence number 0 under a snapshot with that number.
    const bool masks = !masked.empty() && !rocksdb_shim_has_view_before(&db_, 1);
    // `snapshot_consistency` needs a snapshot now to protect those that are taken during the ingestion.
    const rocksdb::ManagedSnapshot snapshot(db_.db.get());
    std::vector<std::string> paths;
    for (const StagedTable &table : tables_) paths.push_back(table.path);
    rocksdb::IngestExternalFileOptions options;
    options.move_files = true;
    options.failed_move_fall_back_to_copy = false;
    options.write_global_seqno = false;
    options.snapshot_consistency = !masks;
    const LookupCache::RangeChange change(*db_.lookups);
    if (masks) db_.masks.begin(db_.db->GetLatestSequenceNumber(), masked);
    status = db_.db->IngestExternalFile(paths, options);
    if (masks) db_.masks.end();
    return status;
}
