#include "scan_guard.h"

#include <rocksdb/version.h>

using rocksdb::Status;

void ScanGuard::prepare(rocksdb::ReadOptions &options) {
#if ROCKSDB_MAJOR > 7
    // As in 7.8. With it, an iterator pins the cached blocks ahead of it, outside any budget.
    options.auto_readahead_size = false;
#endif
    options.table_filter = [](const rocksdb::TableProperties &) {
        if (active_) active_->is_opening_table_ = false;
        return true;
    };
}

void ScanGuard::block_missed() {
    check_block();
    is_loading_block_ = true;
}

void ScanGuard::table_opening(const std::string &path) {
    check_block();
    check_table();
    is_opening_table_ = true;
    path_ = path;
}

void ScanGuard::file_read(const std::string &path, uint64_t offset) {
    path_ = path;
    offset_ = offset;
}

void ScanGuard::fail(const Status &status) {
    if (status_.ok()) status_ = status;
}

void ScanGuard::check_block() {
    if (!is_loading_block_) return;
    is_loading_block_ = false;
    fail(Status::Corruption(
        "a block is truncated or does not match its checksum; the last read was in " + path_
        + " at offset " + std::to_string(offset_)));
}

void ScanGuard::check_table() {
    if (!is_opening_table_) return;
    is_opening_table_ = false;
    fail(Status::Corruption(
        "a table is truncated or its metadata is damaged; the last read was in " + path_));
}
