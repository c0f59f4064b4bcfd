import Primitives
import RocksDBShim
import StorageEngine
import Synchronization

/// One RocksDB instance with one column family and no write-ahead log (storage-engine.md). One
/// memtable at a time is filled, and memtables reach the disk in the order in which they were
/// filled: what is found after a crash is a prefix of the committed batches.
///
/// Calls block: a commit waits while `RocksDBSettings.memtableCount` memtables wait for the disk or
/// level 0 is too long, a flush waits for the disk. They belong on a thread that may wait.
///
/// After the first failure of a background flush or compaction every commit and flush throws that
/// failure, for a full disk `.noSpace`: RocksDB's own recovery is off. Reads go on. The owner drops
/// the engine or calls `close(flushing: false)`, cures the cause and opens it again. A full disk is no
/// failure while `MakeRoom` finds room.
///
/// An engine that is released without `close` stops as in a crash: memtables are lost.
package final class RocksDBEngine: StorageEngine {
    /// Where it lives, as it was given: for messages.
    package let directory: String

    /// Safe to share: RocksDB's database is, and the pointer never changes. Released in `deinit`,
    /// which comes after those of the views and iterators, as they hold the engine.
    nonisolated(unsafe) let handle: OpaquePointer

    private let isClosed = Atomic(false)
    private let replacements = Atomic<UInt64>(0)
    private let replacementFileBytes: Int
    let staged = Atomic(0)
    /// RocksDB's threads call it until the handle is released.
    private let room: Room
    /// Likewise.
    let keys: ShimKeys

    /// Called on any thread when the disk is full, and may block.
    ///
    /// - Parameters:
    ///   - bytes: that are to be written.
    ///   - isUrgent: false for merging tables while no write waits for it: it waits for room instead of failing.
    /// - Returns: whether there is more than before, so that it is tried again.
    package typealias MakeRoom = @Sendable (_ bytes: Int, _ isUrgent: Bool) -> Bool

    private final class Room: Sendable {
        let make: MakeRoom?
        init(_ make: MakeRoom?) { self.make = make }

        /// Valid while this exists.
        var shim: rocksdb_shim_room {
            guard make != nil else { return rocksdb_shim_room(make: nil, context: nil) }
            return rocksdb_shim_room(
                make: { context, bytes, isUrgent in
                    guard let context else { return false }
                    let room = Unmanaged<Room>.fromOpaque(context).takeUnretainedValue()
                    return room.make?(bytes, isUrgent) ?? false
                }, context: Unmanaged.passUnretained(self).toOpaque())
        }
    }

    /// Where replacements are gathered: on the same file system, so that files can be moved.
    var gatheringDirectory: String { Self.gatheringDirectory(of: directory) }
    private static func gatheringDirectory(of directory: String) -> String {
        var path = directory[...]
        while path.count > 1, path.last == "/" { path.removeLast() }
        return path + ".incoming"
    }

    /// Opens the store, or makes an empty one.
    ///
    /// - Parameters:
    ///   - directory: the last component is created if needed, its parent is not.
    ///   - keys: encrypts new files. Existing files may be in clear text.
    ///   - makeRoom: asked before a full disk is a failure; not for the files of a replacement.
    /// - Throws: `.locked` when another process or engine has it open; `.corruption` when files are
    ///   missing or do not match their checksums; `.incompatible` when it holds something else or
    ///   the settings ask for what the library was built without; `.noSpace`; `.inputOutput`.
    package static func open(
        directory: String, settings: RocksDBSettings = RocksDBSettings(),
        keys: (any FileKeys)? = nil, makeRoom: MakeRoom? = nil
    ) throws(StorageError) -> RocksDBEngine {
        for compression in [settings.compression, settings.deepCompression] {
            if !rocksdb_shim_supports_compression(compression.number) {
                throw .incompatible("this RocksDB was built without \(compression)")
            }
        }
        var found = rocksdb_shim_found_nothing
        var handle: OpaquePointer?
        var shimSettings = settings.shim
        let room = Room(makeRoom)
        var shimRoom = room.shim
        let keys = ShimKeys(keys)
        var shimKeys = keys.shim
        let status = withExtendedLifetime((room, keys)) {
            rocksdb_shim_open(directory, &shimSettings, &shimRoom, &shimKeys, &found, &handle)
        }
        if let failure = failure(status) { throw failure.whileOpening(directory, found) }
        guard let handle else { preconditionFailure("open succeeded without a handle") }
        let engine = RocksDBEngine(
            directory: directory, handle: handle, settings: settings, room: room, keys: keys)
        // What a crash has left of replacements.
        try check(rocksdb_shim_remove_directory(engine.gatheringDirectory), directory)
        return engine
    }

    private init(
        directory: String, handle: OpaquePointer, settings: RocksDBSettings, room: Room,
        keys: ShimKeys
    ) {
        self.directory = directory
        self.handle = handle
        self.room = room
        self.keys = keys
        replacementFileBytes = settings.replacementFileBytes
    }

    deinit { rocksdb_shim_db_free(handle) }

    package func commit(_ batch: consuming WriteBatch) throws(StorageError) {
        requireOpen()
        if batch.isEmpty { return }
        let shimBatch = ShimBatch(batch)
        // The memtable makes another copy of the rows.
        _ = consume batch
        try check(rocksdb_shim_write(handle, shimBatch.handle), directory)
    }

    package func makeReadView() throws(StorageError) -> any ReadView {
        requireOpen()
        return RocksDBReadView(engine: self)
    }

    package func makeReadOnceView() throws(StorageError) -> any ReadView {
        requireOpen()
        return RocksDBReadView(engine: self, fillsCache: false)
    }

    package func flush() throws(StorageError) {
        requireOpen()
        try check(rocksdb_shim_flush(handle, true), directory)
    }

    package func makeReplacement(of spans: [KeySpan]) throws(StorageError) -> any Replacement {
        requireOpen()
        let number = replacements.wrappingAdd(1, ordering: .relaxed).newValue
        return try RocksDBReplacement(
            engine: self, spans: spans, directory: gatheringDirectory, number: number,
            fileBytes: replacementFileBytes)
    }

    package func persistedValue(for key: Bytes) throws(StorageError) -> Bytes? {
        requireOpen()
        return try readValue(directory: directory) { sink, context in
            key.withUnsafeBytes {
                rocksdb_shim_get_persisted(handle, $0.baseAddress, $0.count, sink, context)
            }
        }
    }

    package func approximateBytes(from lower: Bytes, to upper: Bytes) -> UInt64 {
        requireOpen()
        return rocksdb_shim_approximate_bytes(handle, lower, lower.count, upper, upper.count)
    }

    package func close() throws(StorageError) { try close(flushing: true) }

    /// Releases files and threads, and the snapshots and iterators that are left. Whatever it
    /// throws, the engine is closed afterwards.
    ///
    /// - Parameter flushing: false leaves what was not flushed to the log, as a crash would.
    package func close(flushing: Bool) throws(StorageError) {
        let (first, _) = isClosed.compareExchange(
            expected: false, desired: true, ordering: .acquiringAndReleasing)
        precondition(first, "RocksDBEngine: closed twice")
        // Both outcomes are taken before either is thrown. A failed flush is the cause of what
        // follows it, so it goes first.
        let flushed = failure(
            flushing ? rocksdb_shim_flush(handle, false) : rocksdb_shim_status())
        let closed = failure(rocksdb_shim_close(handle))
        if let failure = flushed ?? closed { throw failure.inUse(directory) }
    }

    /// Reads every block of every table file and compares its checksum: as long as reading the
    /// whole store takes.
    ///
    /// - Throws: `.corruption` with the file and the offset.
    package func verifyChecksums() throws(StorageError) {
        for table in tables { try verify(table) }
    }

    package struct TableFile: Hashable, Sendable {
        package var path: String
        package var bytes: Int
        /// Higher than those of all tables that were there when it was written.
        package var number: UInt64 {
            UInt64(path.split(separator: "/").last?.prefix { $0 != "." } ?? "") ?? 0
        }
    }

    /// The table files of the current version. Merging takes some away at any time.
    package var tables: [TableFile] {
        requireOpen()
        var files: [TableFile] = []
        withUnsafeMutablePointer(to: &files) { target in
            rocksdb_shim_tables(
                handle,
                { context, path, bytes in
                    guard let path else { return }
                    let file = TableFile(path: String(cString: path), bytes: Int(bytes))
                    context?.assumingMemoryBound(to: [TableFile].self).pointee.append(file)
                }, UnsafeMutableRawPointer(target))
        }
        return files
    }

    /// Reads every block of a table file from the device, past all caches, and compares its checksum. One
    /// that has been merged into others meanwhile is passed over.
    ///
    /// - Throws: `.corruption` with the file and the offset.
    package func verify(_ table: TableFile) throws(StorageError) {
        requireOpen()
        guard let failure = failure(rocksdb_shim_verify_table(handle, table.path)) else { return }
        if tables.contains(where: { $0.path == table.path }) { throw failure.inUse(directory) }
    }

    /// Bytes of the table files of the current version, without files that views pin.
    package var diskBytes: UInt64 {
        requireOpen()
        return rocksdb_shim_int_property(handle, "rocksdb.live-sst-files-size")
    }

    /// Bytes of the tables that replacements have gathered, and not yet installed.
    package var stagedBytes: Int { staged.load(ordering: .relaxed) }

    /// Bytes of the memtables: what a crash now would leave to the log.
    package var memtableBytes: UInt64 {
        requireOpen()
        return rocksdb_shim_int_property(handle, "rocksdb.cur-size-all-mem-tables")
    }

    /// Whether tables are being merged in the background, or are about to be.
    package var isCompacting: Bool {
        requireOpen()
        return rocksdb_shim_int_property(handle, "rocksdb.compaction-pending") > 0
            || rocksdb_shim_int_property(handle, "rocksdb.num-running-compactions") > 0
    }

    func requireOpen() {
        precondition(!isClosed.load(ordering: .acquiring), "RocksDBEngine: used after close")
    }
}

/// Receives the value of a read, copied once.
///
/// - Parameter read: passes the sink and its context to a read of the shim.
func readValue(
    directory: @autoclosure () -> String,
    _ read: (rocksdb_shim_value_sink, UnsafeMutableRawPointer) -> rocksdb_shim_status
) throws(StorageError) -> Bytes? {
    var value: Bytes?
    let status = withUnsafeMutablePointer(to: &value) { target in
        read(
            { context, bytes, count in
                let found = UnsafeRawBufferPointer(start: bytes, count: count)
                context?.assumingMemoryBound(to: Bytes?.self).pointee = Bytes(found)
            }, UnsafeMutableRawPointer(target))
    }
    try check(status, directory())
    return value
}

/// A batch in RocksDB's representation. Keys and values are copied into it, once.
private struct ShimBatch: ~Copyable {
    let handle: OpaquePointer

    init(_ batch: borrowing WriteBatch) {
        // Twelve bytes of header, and per record a tag and two lengths of at most five bytes.
        var bytes = 12
        for operation in batch.operations {
            switch operation {
            case .put(let key, let value): bytes += 11 + key.count + value.count
            case .delete(let key): bytes += 6 + key.count
            case .deleteRange(let from, let to): bytes += 11 + from.count + to.count
            }
        }
        handle = rocksdb_shim_batch_new(bytes)
        for operation in batch.operations { append(operation) }
    }

    deinit { rocksdb_shim_batch_free(handle) }

    private func append(_ operation: WriteBatch.Operation) {
        switch operation {
        case .put(let key, let value):
            key.withUnsafeBytes { key in
                value.withUnsafeBytes { value in
                    rocksdb_shim_batch_put(
                        handle, key.baseAddress, key.count, value.baseAddress, value.count)
                }
            }
        case .delete(let key):
            key.withUnsafeBytes { rocksdb_shim_batch_delete(handle, $0.baseAddress, $0.count) }
        case .deleteRange(let from, let to):
            // RocksDB refuses a range whose end lies before its start, halfway through a batch.
            guard from.lexicographicallyPrecedes(to) else { return }
            from.withUnsafeBytes { from in
                to.withUnsafeBytes { to in
                    rocksdb_shim_batch_delete_range(
                        handle, from.baseAddress, from.count, to.baseAddress, to.count)
                }
            }
        }
    }
}

extension RocksDBSettings {
    fileprivate var shim: rocksdb_shim_settings {
        // Blocks of many sizes come and go: jemalloc had 24% more from the system than a full cache counted
        // (docs/decisions/0013-jemalloc.md).
        let counted = cacheBytes / 5 * 4
        return rocksdb_shim_settings(
            create_if_missing: createIfMissing, cache_bytes: counted,
            direct_reads: directReads,
            // More would leave no room for the indexes by which records are found.
            memtable_bytes: min(memtableBytes, counted / (2 * memtableCount)),
            memtable_count: Int32(memtableCount),
            compression: compression.number,
            deep_compression: deepCompression.number,
            bloom_bits_per_key: bloomBitsPerKey, block_bytes: blockBytes,
            partition_bytes: partitionBytes ?? 0,
            table_format_version: tableFormatVersion,
            level0_compaction_trigger: Int32(level0CompactionTrigger),
            deletion_window: deletionWindow, deletion_trigger: deletionTrigger,
            deletion_share: deletionShare,
            routine_deletion_prefixes: routineDeletionPrefixes.reduce(0) { bits, prefix in
                precondition(prefix < 64, "routine deletions of keys that begin with \(prefix)")
                return bits | 1 << UInt64(prefix)
            },
            background_jobs: Int32(backgroundJobs),
            open_files_max: openFilesMax.map(Int32.init) ?? -1)
    }
}

extension RocksDBSettings.Compression {
    fileprivate var number: Int32 {
        switch self {
        case .none: Int32(rocksdb_shim_compression_none)
        case .lz4: Int32(rocksdb_shim_compression_lz4)
        case .zstd: Int32(rocksdb_shim_compression_zstd)
        }
    }
}
