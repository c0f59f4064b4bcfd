import Primitives
import RocksDBShim
import StorageEngine
import Synchronization

/// Table files that are gathered beside the store and ingested together. Each has a range tombstone
/// over its own span, and the spans cover all that is replaced: so the files hide what was there
/// before wherever RocksDB puts them, and never touch what lies between the ranges
/// (docs/formats/storage-engine.md, "Ingestion").
final class RocksDBReplacement: Replacement {
    private let engine: RocksDBEngine
    private let directory: String
    private let number: UInt64
    private let fileBytes: Int
    private var order: ReplacementOrder
    private var paths: [String] = []
    /// The file that is being written, and where its span begins.
    private var table: OpaquePointer?
    private var start: Bytes
    /// The span that `start` lies in.
    private var position = 0
    /// This replacement's share of the engine's `stagedBytes`, and the open file's share of that.
    private var staged = (all: 0, open: 0)

    init(
        engine: RocksDBEngine, spans: [KeySpan], directory: String, number: UInt64, fileBytes: Int
    ) throws(StorageError) {
        self.engine = engine
        self.directory = directory
        self.number = number
        self.fileBytes = fileBytes
        order = ReplacementOrder(spans)
        start = spans[0].lower
        try check(rocksdb_shim_make_directory(directory), engine.directory)
    }

    /// Files that were ingested are not here any more.
    deinit {
        if let table { rocksdb_shim_table_free(table) }
        for path in paths { _ = failure(rocksdb_shim_remove_file(path)) }
        engine.staged.subtract(staged.all, ordering: .relaxed)
    }

    func add(_ key: Bytes, _ value: Bytes) throws(StorageError) {
        engine.requireOpen()
        order.advance(to: key)
        try finishSpans(before: order.position)
        if let table, rocksdb_shim_table_bytes(table) >= fileBytesMax {
            try finishFile(at: key)
            start = key
        }
        let table = try openFile()
        let status = key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                rocksdb_shim_table_put(
                    table, key.baseAddress, key.count, value.baseAddress, value.count)
            }
        }
        try check(status, engine.directory)
        let grown = Int(rocksdb_shim_table_bytes(table)) - staged.open
        guard grown > 0 else { return }
        staged = (staged.all + grown, staged.open + grown)
        engine.staged.add(grown, ordering: .relaxed)
    }

    func install(below upper: Bytes?) throws(StorageError) {
        engine.requireOpen()
        if let upper { order.end(below: upper) }
        try finishSpans(before: order.spans.count)
        let key = order.spans[0].lower
        let copies = paths.map { path in path.utf8CString }
        let status = withPointers(to: copies[...], []) { pointers in
            key.withUnsafeBytes { key in
                rocksdb_shim_ingest(
                    engine.handle, pointers, pointers.count, key.baseAddress, key.count)
            }
        }
        engine.staged.subtract(staged.all, ordering: .relaxed)
        staged = (0, 0)
        try check(status, engine.directory)
    }

    /// The first two files are of the size that the settings say, each later pair of twice as much.
    private var fileBytesMax: UInt64 { UInt64(fileBytes) << min((paths.count - 1) / 2, 3) }

    private func finishSpans(before end: Int) throws(StorageError) {
        while position < end {
            try finishFile(at: order.spans[position].upper)
            position += 1
            if position < order.spans.count { start = order.spans[position].lower }
        }
    }

    private func openFile() throws(StorageError) -> OpaquePointer {
        if let table { return table }
        let path = "\(directory)/\(number)-\(paths.count + 1).sst"
        paths.append(path)
        var opened: OpaquePointer?
        try check(rocksdb_shim_table_new(engine.handle, path, &opened), engine.directory)
        guard let opened else { preconditionFailure("a table was begun without a handle") }
        table = opened
        return opened
    }

    /// Also one without a key: what was in its span must go.
    private func finishFile(at end: Bytes) throws(StorageError) {
        let finished = try openFile()
        (table, staged.open) = (nil, 0)
        defer { rocksdb_shim_table_free(finished) }
        let status = start.withUnsafeBytes { start in
            end.withUnsafeBytes { end in
                rocksdb_shim_table_finish(
                    finished, start.baseAddress, start.count, end.baseAddress, end.count)
            }
        }
        try check(status, engine.directory)
    }
}

/// Calls `body` with pointers to all the strings.
private func withPointers<Result>(
    to strings: ArraySlice<ContiguousArray<CChar>>, _ pointers: [UnsafePointer<CChar>?],
    _ body: ([UnsafePointer<CChar>?]) -> Result
) -> Result {
    guard let first = strings.first else { return body(pointers) }
    return first.withUnsafeBufferPointer {
        withPointers(to: strings.dropFirst(), pointers + [$0.baseAddress], body)
    }
}
