import Foundation
import Primitives
import RecordStore
import RocksDBEngine
import StorageEngine

/// One way to store a base's postings (docs/decisions/0019-fhir-index.md).
protocol PostingLayout {
    static var name: String { get }
    /// Writes all postings, as a restore would.
    init(_ blocks: [PostingBlock], in folder: String) throws
    var rows: Int { get }
    var diskBytes: UInt64 { get }
    /// Reads at least this many postings from one on, if there are so many.
    func read(_ count: Int, from posting: Bytes) throws -> Int
}

/// Compares the layouts on the largest index of a stopped member, which must not be encrypted.
func comparePostingLayouts(state: String, in folder: String) throws {
    let (blocks, records) = try largestIndex(in: state)
    var workload = Workload(seed: 1, valueBytes: 1)
    let targets: [Bytes] = (0..<20_000).map { _ in blocks[workload.pick(blocks.count)].last }
    print(
        "\(records) records\n\n| Layout | Rows | Writing, µs | Bytes | Lookup of 20, µs |\n|---|--:|--:|--:|--:|"
    )
    for layout in [RowPerPosting.self, BlockRows.self, FlatSegment.self] as [any PostingLayout.Type]
    {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let start = cpuSeconds()
        let stored = try layout.init(blocks, in: folder)
        let written = cpuSeconds()
        for target in targets {
            guard try stored.read(20, from: target) > 0 else {
                fatalError("\(layout.name) lacks a posting")
            }
        }
        let figures: [Double] = [
            Double(stored.rows) / Double(records), (written - start) * 1e6 / Double(records),
            Double(stored.diskBytes) / Double(records),
            (cpuSeconds() - written) * 1e6 / Double(targets.count),
        ]
        row(layout.name, figures.map(text).joined(separator: " | "))
    }
}

/// The postings of the group with the largest derived index, and its number of entries.
private func largestIndex(in state: String) throws -> (blocks: [PostingBlock], records: Int) {
    let engine = try RocksDBEngine.open(directory: state)
    func prefix(_ group: UInt32, _ kind: UInt8) -> Bytes {
        [Table.derived.rawValue] + withUnsafeBytes(of: group.bigEndian, Bytes.init) + [kind]
    }
    func size(_ group: UInt32) -> UInt64 {
        engine.approximateBytes(from: prefix(group, 0), to: prefix(group, 255))
    }
    // The groups of created keyspaces have numbers from 2^31.
    var groups: [UInt32] = []
    do {
        let rows = try engine.makeReadView().makeIterator(
            lower: [Table.derived.rawValue], upper: [Table.derived.rawValue + 1])
        rows.seek(to: prefix(0, 0))
        while rows.isValid {
            groups.append(rows.key[1..<5].reduce(0) { $0 << 8 | UInt32($1) })
            rows.seek(to: prefix(groups[groups.count - 1], 255))
        }
        try rows.checkStatus()
    }
    let group: UInt32 = groups.max { size($0) < size($1) } ?? 0
    func forEachRow(of kind: UInt8, _ body: (any EngineIterator) throws -> Void) throws {
        let rows = try engine.makeReadOnceView().makeIterator(
            lower: prefix(group, kind), upper: prefix(group, kind + 1))
        rows.seek(to: prefix(group, kind))
        while rows.isValid {
            try body(rows)
            rows.next()
        }
        try rows.checkStatus()
    }
    var (writer, blocks, records) = (PostingBlock.Writer(), [PostingBlock](), 0)
    try forEachRow(of: 3) { _ in records += 1 }
    try forEachRow(of: 7) { row in
        try row.value.dropLast(4).withUnsafeBytes { body in
            try PostingBlock.forEach(in: body) { posting, _, _ in
                if let block = writer.add(posting) { blocks.append(block) }
            }
        }
    }
    if blocks.isEmpty {
        try forEachRow(of: 4) { row in
            if let block = writer.add(Bytes(row.key.dropFirst(6))) { blocks.append(block) }
        }
    }
    if let block = writer.finish() { blocks.append(block) }
    try engine.close()
    guard !blocks.isEmpty else { fatalError("\(state) has no search index") }
    return (blocks, records)
}

/// - Returns: the number of the block's postings that are not below one.
private func count(in body: Bytes, from target: Bytes) throws -> Int {
    var count = 0
    try body.withUnsafeBytes { body in
        try PostingBlock.forEach(in: body) { posting, _, _ in
            if count > 0 || !posting.lexicographicallyPrecedes(target) { count += 1 }
        }
    }
    return count
}

/// Ingested rows in an engine of their own.
private class EngineRows {
    let engine: RocksDBEngine
    let replacement: any Replacement
    var rows = 0
    var diskBytes: UInt64 { engine.diskBytes }

    init(in folder: String) throws {
        engine = try RocksDBEngine.open(directory: folder + "/state")
        replacement = try engine.makeReplacement(of: [KeySpan(lower: [0], upper: [0xFF, 0xFF])])
    }

    /// - Parameter postings: counts those of the current row.
    func read(_ wanted: Int, from posting: Bytes, postings: (any EngineIterator) throws -> Int)
        throws -> Int
    {
        let iterator = try engine.makeReadView().makeIterator(lower: posting, upper: nil)
        var found = 0
        iterator.seek(to: posting)
        while iterator.isValid {
            found += try postings(iterator)
            if found >= wanted { break }
            iterator.next()
        }
        try iterator.checkStatus()
        return found
    }
}

private final class RowPerPosting: EngineRows, PostingLayout {
    static let name = "A row for each posting"

    init(_ blocks: [PostingBlock], in folder: String) throws {
        try super.init(in: folder)
        let value: Bytes = [1]
        for block in blocks {
            try block.body.withUnsafeBytes { body in
                try PostingBlock.forEach(in: body) { posting, _, _ in
                    let key = posting.assumingMemoryBound(to: UInt8.self)
                    try replacement.add(key: key.span, value: value.span)
                    rows += 1
                }
            }
        }
        try replacement.install()
    }

    func read(_ count: Int, from posting: Bytes) throws -> Int {
        try read(count, from: posting) { _ in 1 }
    }
}

private final class BlockRows: EngineRows, PostingLayout {
    static let name = "Blocks in RocksDB"

    init(_ blocks: [PostingBlock], in folder: String) throws {
        try super.init(in: folder)
        for block in blocks { try replacement.add(block.last, block.body) }
        rows = blocks.count
        try replacement.install()
    }

    func read(_ wanted: Int, from posting: Bytes) throws -> Int {
        try read(wanted, from: posting) { try count(in: $0.value, from: posting) }
    }
}

/// An immutable file of uncompressed blocks, whose last postings are in memory.
private struct FlatSegment: PostingLayout {
    static let name = "A flat segment"

    private let file: FileHandle
    private var index: [(last: Bytes, offset: Int, count: Int)] = []
    let rows = 0
    private(set) var diskBytes: UInt64 = 0

    init(_ blocks: [PostingBlock], in folder: String) throws {
        try Data().write(to: URL(fileURLWithPath: folder + "/segment"))
        file = try FileHandle(forUpdating: URL(fileURLWithPath: folder + "/segment"))
        var (buffer, offset) = (Bytes(), 0)
        for block in blocks {
            index.append((block.last, offset, block.body.count))
            buffer += block.body
            offset += block.body.count
            guard buffer.count >= 1 << 20 else { continue }
            try file.write(contentsOf: buffer)
            buffer.removeAll(keepingCapacity: true)
        }
        try file.write(contentsOf: buffer + index.flatMap(\.last))
        try file.synchronize()
        diskBytes = try file.offset()
    }

    func read(_ wanted: Int, from posting: Bytes) throws -> Int {
        var (low, high, found) = (0, index.count, 0)
        while low < high {
            let middle = (low + high) / 2
            if index[middle].last.lexicographicallyPrecedes(posting) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        for block in index[low...] {
            var body = Bytes(repeating: 0, count: block.count)
            guard pread(file.fileDescriptor, &body, block.count, block.offset) == block.count else {
                throw CocoaError(.fileReadUnknown)
            }
            found += try count(in: body, from: posting)
            if found >= wanted { break }
        }
        return found
    }
}
