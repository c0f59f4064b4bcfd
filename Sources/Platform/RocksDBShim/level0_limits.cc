#include "level0_limits.h"

#include "database.h"

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <string>
#include <thread>

using rocksdb::Status;
using Properties = rocksdb::DB::Properties;

Level0Limits::Level0Limits(rocksdb_shim_db &db) : db_(db), options_(db.db->GetOptions()) {
    // After a failure the ordinary limits apply, which only delay writes.
    if (const int needed = allowance_needed()) (void)allow(needed);
}

void Level0Limits::wait_before_flush() const { wait(false); }

void Level0Limits::wait_before_ingestion() const { wait(true); }

void Level0Limits::wait(bool is_ingestion) const {
    while (db_.errors->first().ok() && !(db_.room && db_.room->is_waiting())) {
        uint64_t memtables = 0;
        db_.db->GetIntProperty(Properties::kNumImmutableMemTable, &memtables);
        const bool is_flushing_behind =
            memtables > 0 && int(memtables) + 1 >= options_.max_write_buffer_number;
        // An ingestion gets no allowance, or a series of them could grow level 0 without bound.
        const int limit = options_.level0_slowdown_writes_trigger
            + (is_ingestion ? -ingested_files_ordinary : allowance_ + deferral_);
        if (!is_flushing_behind && files() + 1 < limit) return;
        std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
}

Status Level0Limits::pause() {
    std::lock_guard<std::mutex> guard(mutex_);
    is_paused_ = true;
    return allow(allowance_);
}

Status Level0Limits::resume() {
    std::lock_guard<std::mutex> guard(mutex_);
    is_paused_ = false;
    return allow(allowance_needed());
}

void Level0Limits::review() {
    if (allowance_ + deferral_ == 0) return;
    std::unique_lock<std::mutex> lock(mutex_, std::try_to_lock);
    if (!lock) return;
    // The next write tries again after a failure.
    const int count = files(), slowdown = options_.level0_slowdown_writes_trigger;
    if (allowance_ > 0 && count <= ingested_files_ordinary) {
        (void)allow(0);
    } else if (count >= slowdown && count < slowdown + allowance_ + deferral_ && is_write_stalled(*db_.db)) {
        // Before 9.11, a compaction that ends can bring back the limits that it started with.
        (void)allow(allowance_);
    }
}

void Level0Limits::defer_compaction(bool is_deferred) {
    const int wanted = is_deferred ? deferred_files : 0;
    if (deferral_ == wanted) return;
    std::unique_lock<std::mutex> lock(mutex_, std::try_to_lock);
    if (!lock) return;
    const int before = deferral_.exchange(wanted);
    // The next write tries again after a failure.
    if (!allow(allowance_).ok()) deferral_ = before;
}

int Level0Limits::files() const {
    std::string count;
    db_.db->GetProperty(Properties::kNumFilesAtLevelPrefix + "0", &count);
    return std::atoi(count.c_str());
}

int Level0Limits::allowance_needed() const {
    rocksdb::ColumnFamilyMetaData tree;
    db_.db->GetColumnFamilyMetaData(&tree);
    const auto &level = tree.levels[0].files;
    const int ingested = int(std::count_if(level.begin(), level.end(), [](const auto &file) {
        return file.smallest_seqno == file.largest_seqno;
    }));
    return ingested > ingested_files_ordinary ? ingested : 0;
}

Status Level0Limits::allow(int files) {
    // `SetOptions` writes to the MANIFEST, which must stay as it is after a failure.
    Status status = db_.errors->first();
    if (!status.ok()) return status;
    status = db_.db->SetOptions({
        {"disable_auto_compactions", is_paused_ ? "true" : "false"},
        {"level0_file_num_compaction_trigger",
         std::to_string(options_.level0_file_num_compaction_trigger + deferral_)},
        {"level0_slowdown_writes_trigger",
         std::to_string(options_.level0_slowdown_writes_trigger + deferral_ + files)},
        {"level0_stop_writes_trigger",
         std::to_string(options_.level0_stop_writes_trigger + deferral_ + files)},
    });
    if (status.ok()) allowance_ = files;
    return status;
}
