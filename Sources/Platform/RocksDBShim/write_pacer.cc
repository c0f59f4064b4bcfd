#include "write_pacer.h"

#include "database.h"

#include <rocksdb/statistics.h>

#include <algorithm>
#include <thread>

namespace {

/// Each writer's rate at twice the allowed backlog. It falls with the square of the excess.
constexpr double reference_bytes_per_second = 1 << 20;
constexpr std::chrono::seconds measurement_interval(1);

uint64_t allowed_bytes_min(const rocksdb::Options &options) {
    return 16 * options.write_buffer_size + options.max_bytes_for_level_base;
}

}  // namespace

WritePacer::WritePacer(rocksdb_shim_db &db)
    : db_(db), allowed_bytes_min_(allowed_bytes_min(db.db->GetOptions())) {}

void WritePacer::wait_before_write(size_t bytes) {
    const auto time = std::chrono::duration_cast<std::chrono::microseconds>(delay(bytes));
    // A compaction that waits for free space gains nothing from a delay, and the write may free some.
    if (time.count() == 0 || (db_.room && db_.room->is_waiting())) return;
    std::this_thread::sleep_for(time);
    db_.statistics->recordTick(rocksdb::STALL_MICROS, time.count());
}

WritePacer::Seconds WritePacer::delay(size_t bytes) {
    const auto now = Clock::now();
    std::lock_guard<std::mutex> guard(mutex_);
    written_bytes_ += bytes;
    unmeasured_bytes_ += bytes;
    if (now >= next_measurement_ || unmeasured_bytes_ >= allowed_bytes_min_ / 16) {
        unmeasured_bytes_ = 0;
        next_measurement_ = now + measurement_interval;
        excess_ = measure_excess();
        if (excess_ == 0) written_bytes_ = 0;
    }
    return Seconds(std::min(1.0, bytes * excess_ * excess_ / reference_bytes_per_second));
}

double WritePacer::measure_excess() {
    // Cheaper than listing the files, and zero if RocksDB has nothing to compact.
    uint64_t pending = 0;
    db_.db->GetIntProperty(rocksdb::DB::Properties::kEstimatePendingCompactionBytes, &pending);
    if (pending <= allowed_bytes_min_ / 4) is_behind_ = false;
    if (pending <= allowed_bytes_min_) return 0;

    rocksdb::ColumnFamilyMetaData tree;
    db_.db->GetColumnFamilyMetaData(&tree);
    // At rest, the other levels hold up to a ninth as much as the last.
    const uint64_t last = tree.levels.back().size;
    const uint64_t backlog = tree.size - last, allowed = allowed_bytes_min_ + last / 2;
    if (backlog > allowed_bytes_min_) is_behind_ = true;
    if (backlog <= allowed) return 0;
    // Only what writes have added counts, so that a large ingestion does not slow them.
    return double(std::min(backlog - allowed, written_bytes_)) / allowed;
}
