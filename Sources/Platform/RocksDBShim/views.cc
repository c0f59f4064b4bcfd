// The reads of rocksdb_shim.h: views and their iterators.
#include "database.h"
#include "database_options.h"
#include "guarded_cache.h"
#include "memory_only.h"
#include "scan_guard.h"
#include "tickers.h"

#include <algorithm>
#include <string>

using rocksdb::PinnableSlice;
using rocksdb::Slice;
using rocksdb::Status;

struct rocksdb_shim_view {
    rocksdb_shim_db *owner;
    Readers *readers;
    uint64_t epoch;
    /// Null once the database is closed.
    const rocksdb::Snapshot *snapshot;
    bool fills_cache;
    LookupCache::Moment moment;
    /// Iterators that a `MemoryOnly` attempt has finished with, or null. Giving one new bounds costs far less than
    /// making one. Other reads leave none: a view may last for hours, and an iterator pins memtables and tables.
    std::array<std::atomic<rocksdb_shim_iterator *>, 4> spares{};
    /// Guarded by the mutex of `readers`.
    size_t open_index = 0;

    MaskList masks() const { return owner->masks.of(epoch, snapshot->GetSequenceNumber()); }
};

struct rocksdb_shim_iterator {
    Readers *readers;
    /// Guarded by the mutex of `readers`.
    size_t open_index = 0;
    /// The view that takes it as a spare, which outlives it; null if it is not to be reused.
    rocksdb_shim_view *lender = nullptr;
    /// False until the first move after it got its bounds.
    bool has_moved = false;
    /// RocksDB refers to the slices, and the slices to the strings, for as long as it iterates.
    std::string lower, upper;
    Slice lower_slice, upper_slice;
    /// Null once the database is closed.
    std::unique_ptr<rocksdb::Iterator> iterator;
    /// Every operation that moves `iterator` runs through it.
    ScanGuard guard;
    MaskList masks;

    /// RocksDB reads the bounds anew at each seek.
    void set_bounds(const Slice &new_lower, const Slice &new_upper) {
        lower_slice = lower.assign(new_lower.data(), new_lower.size());
        upper_slice = upper.assign(new_upper.data(), new_upper.size());
        has_moved = false;
    }

    /// Makes a move, if the thread's budget allows it.
    template <typename Move>
    void move(bool forwards, Move first) {
        has_moved = true;
        if (!MemoryOnly::is_active()) return move_to_visible(forwards, first);
        if (MemoryOnly::charge(1, 0)) move_to_visible(forwards, first);
        if (!MemoryOnly::charge(0, 0) || !fits_budget()) guard.fail(MemoryOnly::give_up());
    }

    bool fits_budget() {
        // The move has passed `skipped_rows_max`, or found damage, which an ordinary read must report.
        if (!guard.status().ok() || !iterator->status().ok()) return false;
        if (!iterator->Valid()) return true;
        return MemoryOnly::charge(0, iterator->key().size() + iterator->value().size());
    }

    /// Makes a move, and continues in its direction to a row that the view may see.
    template <typename Move>
    void move_to_visible(bool forwards, Move first) {
        guard.run(first);
        while (!masks.empty() && guard.status().ok() && iterator->Valid()) {
            const KeySpan *span = find_mask(masks, iterator->key());
            if (!span) return;
            guard.run([&] {
                if (forwards) return iterator->Seek(span->upper);
                if (iterator->key() == span->lower) return iterator->Prev();
                iterator->SeekForPrev(span->lower);
            });
        }
    }
};

namespace {

/// The interpretation of a read's outcome that `get` functions share.
rocksdb_shim_status deliver(
    const Status &status, const PinnableSlice &value, rocksdb_shim_value_sink sink,
    void *context) {
    if (status.IsNotFound()) return make_status(Status::OK());
    if (status.ok()) sink(context, value.data(), value.size());
    return make_status(status);
}

Readers *readers_of_thread(rocksdb_shim_db &db) { return &db.readers[thread_number() % db.readers.size()]; }

void destroy(rocksdb_shim_iterator *handle) {
    {
        std::lock_guard<std::mutex> guard(handle->readers->mutex);
        handle->readers->iterators.erase(handle);
        handle->iterator.reset();
    }
    delete handle;
}

/// Returns null if the view has none.
rocksdb_shim_iterator *take_spare(rocksdb_shim_view &view) {
    for (auto &spare : view.spares) {
        if (!spare.load(std::memory_order_relaxed)) continue;
        if (auto *handle = spare.exchange(nullptr)) return handle;
    }
    return nullptr;
}

/// Returns whether the iterator's view has taken it.
bool keep_as_spare(rocksdb_shim_iterator *handle) {
    if (!handle->lender || !MemoryOnly::is_active() || !handle->iterator) return false;
    if (!handle->guard.status().ok() || !handle->iterator->status().ok()) return false;
    for (auto &spare : handle->lender->spares) {
        rocksdb_shim_iterator *none = nullptr;
        if (spare.compare_exchange_strong(none, handle)) return true;
    }
    return false;
}

}  // namespace

uint64_t oldest_view_epoch(rocksdb_shim_db &db) {
    uint64_t oldest = db.masks.epoch();
    for (Readers &readers : db.readers) {
        std::lock_guard<std::mutex> guard(readers.mutex);
        for (const auto *view : readers.views) oldest = std::min(oldest, view->epoch);
    }
    return oldest;
}

void release_readers(rocksdb_shim_db &db) {
    for (Readers &readers : db.readers) {
        std::lock_guard<std::mutex> guard(readers.mutex);
        for (auto *iterator : readers.iterators) iterator->iterator.reset();
        readers.iterators.clear();
    }
    for (Readers &readers : db.readers) {
        std::lock_guard<std::mutex> guard(readers.mutex);
        for (auto *view : readers.views) {
            db.db->ReleaseSnapshot(view->snapshot);
            view->snapshot = nullptr;
        }
        readers.views.clear();
    }
}

extern "C" {

void rocksdb_shim_begin_memory_only(int64_t operations, int64_t bytes) {
    MemoryOnly::begin(operations, bytes);
}

bool rocksdb_shim_end_memory_only(void) { return MemoryOnly::end(); }

bool rocksdb_shim_has_view_before(rocksdb_shim_db *db, uint64_t sequence) {
    for (Readers &readers : db->readers) {
        std::lock_guard<std::mutex> guard(readers.mutex);
        for (const auto *view : readers.views) {
            if (view->snapshot->GetSequenceNumber() < sequence) return true;
        }
    }
    return false;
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

rocksdb_shim_view *rocksdb_shim_view_new(rocksdb_shim_db *db, bool fills_cache) {
    Readers *readers = readers_of_thread(*db);
    std::lock_guard<std::mutex> guard(readers->mutex);
    uint64_t epoch = 0;
    const rocksdb::Snapshot *snapshot = nullptr;
    LookupCache::Moment moment = db->lookups->moment([&] {
        // Read here, so that a view in the era after an ingestion never has that ingestion's mask.
        epoch = db->masks.epoch();
        snapshot = db->db->GetSnapshot();
        return snapshot->GetSequenceNumber();
    });
    if (!fills_cache) moment.era = LookupCache::no_era;
    auto *view = new rocksdb_shim_view{db, readers, epoch, snapshot, fills_cache, moment};
    readers->views.insert(view);
    return view;
}

void rocksdb_shim_view_free(rocksdb_shim_view *view) {
    while (auto *spare = take_spare(*view)) destroy(spare);
    {
        std::lock_guard<std::mutex> guard(view->readers->mutex);
        if (view->snapshot) {
            view->owner->db->ReleaseSnapshot(view->snapshot);
            view->readers->views.erase(view);
        }
    }
    delete view;
}

rocksdb_shim_status rocksdb_shim_view_get(
    rocksdb_shim_view *view, const void *key, size_t key_count, rocksdb_shim_value_sink sink,
    void *context) {
    if (!MemoryOnly::charge(1, 0)) return make_status(MemoryOnly::give_up());
    const Slice wanted = slice(key, key_count);
    const uint64_t hash = hash_key(wanted);
    LookupCache &lookups = *view->owner->lookups;
    bool fits = true;
    const bool is_known = lookups.find(wanted, hash, view->moment, [&](const Slice *value) {
        if (!value) return;
        fits = MemoryOnly::charge(0, value->size());
        if (fits) sink(context, value->data(), value->size());
    });
    if (is_known) return fits ? make_status(Status::OK()) : make_status(MemoryOnly::give_up());

    count_nothing();
    is_reading_thread = true;
    rocksdb::ReadOptions options;
    options.snapshot = view->snapshot;
    PinnableSlice value;
    rocksdb::DB *db = view->owner->db.get();
    Status status = db->Get(options, db->DefaultColumnFamily(), wanted, &value);
    const bool has_failed = !status.ok() && !status.IsNotFound();
    if ((has_failed && MemoryOnly::is_active()) || !MemoryOnly::charge(0, value.size())) {
        return make_status(MemoryOnly::give_up());
    }
    if (find_mask(view->masks(), wanted)) status = Status::NotFound();
    if (!has_failed) lookups.keep(wanted, hash, view->moment, status.ok() ? &value : nullptr);
    return deliver(status, value, sink, context);
}

rocksdb_shim_iterator *rocksdb_shim_iterator_new(
    rocksdb_shim_view *view, const void *lower, size_t lower_count, bool bounded,
    const void *upper, size_t upper_count) {
    // The first seek fails if this exhausts the budget.
    MemoryOnly::charge(1, 0);
    const bool is_reusable = bounded && MemoryOnly::is_active();
    rocksdb_shim_iterator *handle = is_reusable ? take_spare(*view) : nullptr;
    if (!handle) handle = new rocksdb_shim_iterator;
    handle->set_bounds(slice(lower, lower_count), slice(upper, upper_count));
    if (handle->iterator) return handle;

    handle->readers = readers_of_thread(*view->owner);
    if (is_reusable) handle->lender = view;
    count_nothing();
    is_reading_thread = true;
    rocksdb::ReadOptions options;
    options.snapshot = view->snapshot;
    options.fill_cache = view->fills_cache;
    if (MemoryOnly::is_active()) {
        options.max_skippable_internal_keys = MemoryOnly::skipped_rows_max;
        // The last user of a replaced table deletes its file.
        options.background_purge_on_iterator_cleanup = true;
    }
    ScanGuard::prepare(options);
    options.iterate_lower_bound = &handle->lower_slice;
    if (bounded) options.iterate_upper_bound = &handle->upper_slice;
    std::lock_guard<std::mutex> guard(handle->readers->mutex);
    handle->guard.run([&] { handle->iterator.reset(view->owner->db->NewIterator(options)); });
    handle->masks = view->masks();
    handle->readers->iterators.insert(handle);
    return handle;
}

void rocksdb_shim_iterator_free(rocksdb_shim_iterator *handle) {
    if (!keep_as_spare(handle)) destroy(handle);
}

void rocksdb_shim_iterator_seek(
    rocksdb_shim_iterator *handle, const void *key, size_t key_count) {
    if (!handle->guard.status().ok()) return;
    handle->move(true, [&] { handle->iterator->Seek(slice(key, key_count)); });
}

void rocksdb_shim_iterator_seek_backwards(
    rocksdb_shim_iterator *handle, const void *key, size_t key_count) {
    if (!handle->guard.status().ok()) return;
    handle->move(false, [&] { handle->iterator->SeekForPrev(slice(key, key_count)); });
}

bool rocksdb_shim_iterator_is_valid(const rocksdb_shim_iterator *handle) {
    return handle->has_moved && handle->guard.status().ok() && handle->iterator->Valid();
}

void rocksdb_shim_iterator_next(rocksdb_shim_iterator *handle) {
    handle->move(true, [&] { handle->iterator->Next(); });
}

void rocksdb_shim_iterator_previous(rocksdb_shim_iterator *handle) {
    handle->move(false, [&] { handle->iterator->Prev(); });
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
