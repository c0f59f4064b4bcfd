// A C face for the part of RocksDB 7.8 that the store uses.
//
// The C API that RocksDB ships reports errors as text only, and lacks calls that the store needs.
// A handle of that API cannot be shared with C++ code, so this shim opens the database itself and
// is the only door: every call that can fail returns a code.
//
// Obligations of the caller, who is `RocksDBEngine`:
// - `rocksdb_shim_db` outlives its views and replacements, and a view outlives its iterators.
// - Nothing but `..._free` is called on any handle of a database once it is closed.
// - A database and a view may be used from several threads; a batch and an iterator by one.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// The outcome of a call. `code` zero is success. Numbers are those of `rocksdb::Status`: they are
/// part of its ABI, and the implementation checks the ones named here at compile time.
typedef struct rocksdb_shim_status {
    uint8_t code;
    uint8_t subcode;
    uint8_t severity;
    /// Null on success, else a C string to be released with `rocksdb_shim_status_free`.
    char *message;
} rocksdb_shim_status;

enum {
    rocksdb_shim_ok = 0,
    rocksdb_shim_corruption = 2,
    rocksdb_shim_not_supported = 3,
    rocksdb_shim_invalid_argument = 4,
    rocksdb_shim_io_error = 5,
};

enum {
    rocksdb_shim_subcode_no_space = 4,
    rocksdb_shim_subcode_space_limit = 8,
    rocksdb_shim_subcode_path_not_found = 9,
};

void rocksdb_shim_status_free(rocksdb_shim_status *status);

/// Compression types, numbered as in RocksDB's files.
enum {
    rocksdb_shim_compression_none = 0,
    rocksdb_shim_compression_lz4 = 4,
    rocksdb_shim_compression_zstd = 7,
};

/// Whether the linked library can read and write the given compression.
bool rocksdb_shim_supports_compression(int32_t compression);

/// How a database is opened. Everything that is not here is fixed in the implementation.
typedef struct rocksdb_shim_settings {
    /// Make an empty database where there is none.
    bool create_if_missing;
    /// Bytes of memtables and of uncompressed blocks, indexes and filters kept in memory.
    size_t cache_bytes;
    /// Read table files past the kernel's page cache.
    bool direct_reads;
    /// Bytes of one memtable, and how many may exist before writes wait for a flush.
    size_t memtable_bytes;
    int32_t memtable_count;
    /// Compression of level 0 and the next two, and of those that only a large database has.
    int32_t compression;
    int32_t deep_compression;
    /// Bits per key of each table's Bloom filter over whole keys; zero is no filter.
    double bloom_bits_per_key;
    /// Uncompressed bytes of a block: the unit of checksums and of reads.
    size_t block_bytes;
    /// Bytes of a partition of a table's index or filter; zero writes each as one block.
    size_t partition_bytes;
    /// RocksDB's version of the table file format.
    uint32_t table_format_version;
    /// Files of level 0 that start a compaction.
    int32_t level0_compaction_trigger;
    /// Deletions among so many entries that follow each other, that make a table be merged.
    size_t deletion_window;
    size_t deletion_trigger;
    /// Deletions among all entries of a table, from 0 to 1, that do so, too.
    double deletion_share;
    /// Bit n: entries whose keys begin with the byte n count for neither in level 0.
    uint64_t routine_deletion_prefixes;
    /// Threads for flushes and compactions together.
    int32_t background_jobs;
    /// Table files held open; -1 is all of them.
    int32_t open_files_max;
} rocksdb_shim_settings;

typedef struct rocksdb_shim_db rocksdb_shim_db;
typedef struct rocksdb_shim_batch rocksdb_shim_batch;
typedef struct rocksdb_shim_view rocksdb_shim_view;
typedef struct rocksdb_shim_iterator rocksdb_shim_iterator;

/// What `rocksdb_shim_open` found before it opened anything.
typedef enum rocksdb_shim_found {
    /// No database, and no trace of one that held data.
    rocksdb_shim_found_nothing = 0,
    /// A database: the file CURRENT is there.
    rocksdb_shim_found_database = 1,
    /// Files of a database that was in use, without CURRENT. Not opened: RocksDB would make a new
    /// database in their place and remove them.
    rocksdb_shim_found_remains = 2,
} rocksdb_shim_found;

/// Who is asked for room when the disk is full.
typedef struct rocksdb_shim_room {
    /// Null: nobody is asked. Any thread calls it, and blocks meanwhile, until the database has been released.
    /// - is_urgent: false: merging tables, while no write waits for it.
    /// Returns whether there is more than before, and it is worth while to try again.
    bool (*make)(void *context, size_t bytes, bool is_urgent);
    void *context;
} rocksdb_shim_room;

enum {
    rocksdb_shim_label_bytes = 28,
    rocksdb_shim_key_bytes = 32,
};

/// The source of file keys. A label is stored in a file's header, and identifies its key without revealing it.
/// Any thread calls these, until the database has been released.
typedef struct rocksdb_shim_keys {
    /// Fills in a key that was never used, and its label. Null: the database is not encrypted.
    bool (*make)(void *context, uint8_t *label, uint8_t *key);
    /// Fills in the key of a label; false if there is none.
    bool (*find)(void *context, const uint8_t *label, uint8_t *key);
    /// Whether the label's key derives from the current data key.
    bool (*is_current)(void *context, const uint8_t *label);
    void *context;
} rocksdb_shim_keys;

/// Opens the database in a directory. The parent of the directory must exist; a new directory's
/// entry in it is made durable.
/// - found: always set.
/// - db: set on success only, to be released with `rocksdb_shim_db_free`.
rocksdb_shim_status rocksdb_shim_open(
    const char *path, const rocksdb_shim_settings *settings, const rocksdb_shim_room *room,
    const rocksdb_shim_keys *keys, rocksdb_shim_found *found, rocksdb_shim_db **db);

/// Releases every snapshot and iterator, joins the threads and releases the directory's lock. Does
/// not flush. The handles stay valid for their `..._free` calls only.
rocksdb_shim_status rocksdb_shim_close(rocksdb_shim_db *db);

/// Closes if that was not done, ignoring its outcome, and releases the handle.
void rocksdb_shim_db_free(rocksdb_shim_db *db);

/// A batch with room for the given number of bytes.
rocksdb_shim_batch *rocksdb_shim_batch_new(size_t reserved_bytes);
/// These copy what they are given.
void rocksdb_shim_batch_put(
    rocksdb_shim_batch *batch, const void *key, size_t key_count, const void *value,
    size_t value_count);
void rocksdb_shim_batch_delete(rocksdb_shim_batch *batch, const void *key, size_t key_count);
/// Half-open. `from` must be below `to`.
void rocksdb_shim_batch_delete_range(
    rocksdb_shim_batch *batch, const void *from, size_t from_count, const void *to,
    size_t to_count);
void rocksdb_shim_batch_free(rocksdb_shim_batch *batch);

/// Writes the batch to the memtable, without a write-ahead log. May wait while flushes or
/// compactions are behind. After a background error it returns that error, for good.
rocksdb_shim_status rocksdb_shim_write(rocksdb_shim_db *db, rocksdb_shim_batch *batch);

/// Writes all memtables to tables and returns when tables and MANIFEST are on stable storage.
/// - others_write: merging goes first where one table more would make them wait.
rocksdb_shim_status rocksdb_shim_flush(rocksdb_shim_db *db, bool others_write);

/// The sequence number of the last write.
uint64_t rocksdb_shim_sequence(rocksdb_shim_db *db);

/// Whether a view is open that does not see the write with this sequence number.
bool rocksdb_shim_has_view_before(rocksdb_shim_db *db, uint64_t sequence);

/// Rewrites the tables of all levels that overlap the range, and returns when that is done.
rocksdb_shim_status rocksdb_shim_compact_range(
    rocksdb_shim_db *db, const void *lower, size_t lower_count, const void *upper,
    size_t upper_count);

/// Once the MANIFEST is longer, the next change starts a new one, which lists only the live tables.
size_t rocksdb_shim_manifest_bytes_max(void);

/// Makes running and later calls of `rocksdb_shim_compact_range` fail. For a database that is about to close.
void rocksdb_shim_cancel_compact_range(rocksdb_shim_db *db);

/// New contents for spans of keys, staged in table files beside the database. For one thread at a time.
/// After a failure, every later call returns that failure.
typedef struct rocksdb_shim_replacement rocksdb_shim_replacement;

/// - prefix: of the files' paths.
/// - file_bytes: of the first files.
rocksdb_shim_replacement *rocksdb_shim_replacement_new(
    rocksdb_shim_db *db, const char *prefix, uint64_t file_bytes);
/// Adds a half-open span, before any row. Spans ascend and are apart.
void rocksdb_shim_replacement_cover(
    rocksdb_shim_replacement *replacement, const void *lower, size_t lower_count,
    const void *upper, size_t upper_count);
/// Copies a row. Fails unless keys ascend and lie in the spans.
rocksdb_shim_status rocksdb_shim_replacement_put(
    rocksdb_shim_replacement *replacement, const void *key, size_t key_count, const void *value,
    size_t value_count);
/// Ends the last span earlier, above every row. Not after `prepare`.
rocksdb_shim_status rocksdb_shim_replacement_end_below(
    rocksdb_shim_replacement *replacement, const void *upper, size_t upper_count);
/// Bytes of the files so far.
uint64_t rocksdb_shim_replacement_bytes(const rocksdb_shim_replacement *replacement);
/// Finishes the files, and does the slow part of `install` ahead of it. Optional.
rocksdb_shim_status rocksdb_shim_replacement_prepare(rocksdb_shim_replacement *replacement);
/// Moves the files into the database: all at once, and durable when this returns. Everything committed
/// before is flushed; writes wait for the last part of that.
rocksdb_shim_status rocksdb_shim_replacement_install(rocksdb_shim_replacement *replacement);
/// Removes the files that were not installed.
void rocksdb_shim_replacement_free(rocksdb_shim_replacement *replacement);

/// Makes a directory if it is not there; its parent must be.
rocksdb_shim_status rocksdb_shim_make_directory(const char *path);
/// Removes a directory with the files in it, if it is there.
rocksdb_shim_status rocksdb_shim_remove_directory(const char *path);

/// Receives a value, at most once, before the call that it was passed to returns. The bytes are
/// valid only while it runs.
typedef void (*rocksdb_shim_value_sink)(void *context, const void *bytes, size_t count);

/// Reads a key from tables only, passing over memtables. Success without a call of the sink: there
/// is no such key.
rocksdb_shim_status rocksdb_shim_get_persisted(
    rocksdb_shim_db *db, const void *key, size_t key_count, rocksdb_shim_value_sink sink,
    void *context);

/// Receives a table, the size of its filter or index, whichever is larger, and its first key. The pointers
/// are valid only while it runs.
typedef void (*rocksdb_shim_unpartitioned_sink)(
    void *context, const char *path, uint64_t bytes, uint64_t block_bytes, const void *key,
    size_t key_count);

/// Names the tables of the current version whose index and filter are one block each.
rocksdb_shim_status rocksdb_shim_unpartitioned_tables(
    rocksdb_shim_db *db, rocksdb_shim_unpartitioned_sink sink, void *context);

/// Receives the path and the size of a table file; the path is valid only while it runs.
typedef void (*rocksdb_shim_file_sink)(void *context, const char *path, uint64_t bytes);

/// Names the table files of the current version.
void rocksdb_shim_tables(rocksdb_shim_db *db, rocksdb_shim_file_sink sink, void *context);

/// Reads every block of one table file from the device, past the database's cache and, where the file
/// system can, the kernel's, and compares its checksum. A file that has gone is an I/O error with the
/// subcode for it.
rocksdb_shim_status rocksdb_shim_verify_table(rocksdb_shim_db *db, const char *path);

/// Names the tables and MANIFESTs of a directory that are in clear text or under an earlier data key. The
/// database must be encrypted.
rocksdb_shim_status rocksdb_shim_stale_files(
    rocksdb_shim_db *db, const char *directory, rocksdb_shim_file_sink sink, void *context);

/// Replaces a table of the current version, or the MANIFEST, with a copy under the current data key. The
/// database must be encrypted. One call at a time.
/// - name: in the database's directory.
/// - proceed: called after each piece of a table, and may block; false abandons the copy.
rocksdb_shim_status rocksdb_shim_reencrypt(
    rocksdb_shim_db *db, const char *name, bool (*proceed)(void *context, size_t bytes),
    void *context);

/// A number of RocksDB's, such as `rocksdb.total-sst-files-size`; zero when it has none of that
/// name.
uint64_t rocksdb_shim_int_property(rocksdb_shim_db *db, const char *name);

/// A counter of RocksDB's, such as `rocksdb.stall.micros`; zero unless tickers.h keeps it.
uint64_t rocksdb_shim_ticker(rocksdb_shim_db *db, const char *name);

/// The bytes that the keys from `lower` up to `upper` take in table files, estimated from their indexes.
uint64_t rocksdb_shim_approximate_bytes(
    rocksdb_shim_db *db, const void *lower, size_t lower_count, const void *upper,
    size_t upper_count);

/// A snapshot: what is committed now.
/// - fills_cache: whether blocks that its iterators read stay in the cache. Those of single keys always do: without
///   a table's index and filter in memory each of them would read both anew.
rocksdb_shim_view *rocksdb_shim_view_new(rocksdb_shim_db *db, bool fills_cache);
void rocksdb_shim_view_free(rocksdb_shim_view *view);

/// As `rocksdb_shim_get_persisted`, at the view's moment.
rocksdb_shim_status rocksdb_shim_view_get(
    rocksdb_shim_view *view, const void *key, size_t key_count, rocksdb_shim_value_sink sink,
    void *context);

/// An iterator over the keys from `lower` to below `upper`, which counts if `bounded`. Copies the
/// bounds. `lower` must not be above `upper`. Free it before its view.
rocksdb_shim_iterator *rocksdb_shim_iterator_new(
    rocksdb_shim_view *view, const void *lower, size_t lower_count, bool bounded,
    const void *upper, size_t upper_count);
void rocksdb_shim_iterator_free(rocksdb_shim_iterator *iterator);

/// To the first key in bounds that is not below the given one.
void rocksdb_shim_iterator_seek(
    rocksdb_shim_iterator *iterator, const void *key, size_t key_count);
/// To the last key in bounds that is not above the given one.
void rocksdb_shim_iterator_seek_backwards(
    rocksdb_shim_iterator *iterator, const void *key, size_t key_count);
bool rocksdb_shim_iterator_is_valid(const rocksdb_shim_iterator *iterator);
/// These need a valid iterator. The bytes are valid until it moves.
void rocksdb_shim_iterator_next(rocksdb_shim_iterator *iterator);
void rocksdb_shim_iterator_previous(rocksdb_shim_iterator *iterator);
const uint8_t *rocksdb_shim_iterator_key(const rocksdb_shim_iterator *iterator, size_t *count);
const uint8_t *rocksdb_shim_iterator_value(const rocksdb_shim_iterator *iterator, size_t *count);
/// Why the iterator is not valid: success at the end of its range.
rocksdb_shim_status rocksdb_shim_iterator_status(const rocksdb_shim_iterator *iterator);

/// See MemoryOnlyReads.swift.
void rocksdb_shim_begin_memory_only(int64_t operations, int64_t bytes);
bool rocksdb_shim_end_memory_only(void);

/// See DiskWaits.swift.
void spine_observe_disk_waits(void (*observer)(void *context, bool begins), void *context);
uint64_t spine_disk_wait_nanoseconds(void);

#ifdef __cplusplus
}
#endif
