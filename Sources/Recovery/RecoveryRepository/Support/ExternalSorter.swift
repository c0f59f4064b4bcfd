import Glibc
import Primitives
import RecordStore

/// Sorts keys with values in bounded memory, through a scratch file. Equal keys stay in the order in which they were
/// added. For one task at a time.
package final class ExternalSorter: @unchecked Sendable {
    package typealias Entry = (key: ArraySlice<UInt8>, value: ArraySlice<UInt8>)

    static let blockBytes = 64 << 10

    private let scratch: String
    private let memoryBytes: Int
    /// Runs that are merged into one when there are this many, since a merge holds a block of each.
    private let runsMax: Int
    private var file: ScratchFile?
    private var arena = PackedRows()
    private var slots: [SortSlot] = []
    private var mergedRuns: [Range<Int>] = []
    private var runs: [Range<Int>] = []
    package private(set) var count = 0

    package init(scratch: String, memoryBytes: Int = 32 << 20, runsMax: Int = 4_096) {
        self.scratch = scratch
        self.memoryBytes = min(memoryBytes, 1 << 30)
        self.runsMax = runsMax
    }

    package func add(key: ArraySlice<UInt8>, value: ArraySlice<UInt8> = []) throws {
        try add(bytes: key.count + value.count) { arena in
            key.withUnsafeBytes { arena.append(field: $0) }
            value.withUnsafeBytes { arena.append(field: $0) }
        }
    }

    package func add(_ rows: PackedRows) throws {
        guard !rows.bytes.isEmpty else { return }
        try add(bytes: rows.bytes.count) { $0.bytes += rows.bytes }
    }

    private func add(bytes: Int, _ append: (inout PackedRows) -> Void) throws {
        if arena.bytes.count + bytes + MemoryLayout<SortSlot>.stride * slots.count > memoryBytes {
            try spill()
        }
        let (start, before) = (arena.bytes.count, slots.count)
        append(&arena)
        try arena.bytes.withUnsafeBytes { try SortSlot.append(rowsOf: $0, from: start, to: &slots) }
        count += slots.count - before
    }

    /// Reads all entries added so far, in order. It may be called again, and then by several tasks at once.
    package func cursor() throws -> Cursor { try Self.cursor(merging: [self]) }

    /// Equal keys of different sorters come in any order.
    package static func cursor(merging sorters: [ExternalSorter]) throws -> Cursor {
        try Cursor(
            sorters.flatMap { sorter in
                try sorter.spill()
                if sorter.slots.capacity > 0 { (sorter.arena, sorter.slots) = (PackedRows(), []) }
                return (sorter.mergedRuns + sorter.runs).map { (sorter.file, $0) }
            })
    }

    /// Writes rows that are in order already. They are no part of `cursor`.
    ///
    /// - Returns: the run for `Cursor.init`.
    package func store(run blocks: [PackedRows]) throws -> (ScratchFile?, Range<Int>) {
        guard !blocks.isEmpty else { return (nil, 0..<0) }
        var rest = blocks[...]
        let run = try write { rest.popFirst() }
        return (file, run)
    }

    private func spill() throws {
        guard !slots.isEmpty else { return }
        let run = try arena.bytes.withUnsafeBytes { raw in
            slots.withUnsafeMutableBufferPointer {
                SortSlot.sort($0, in: raw, seed: .random(in: 0 ... .max))
            }
            let sorted = slots
            var index = 0
            return try write {
                var block = PackedRows()
                block.bytes.reserveCapacity(2 * Self.blockBytes)
                while index < sorted.count, block.bytes.count < Self.blockBytes {
                    block.append(encoded: sorted[index].row(in: raw))
                    index += 1
                }
                return block.bytes.isEmpty ? nil : block
            }
        }
        runs.append(run)
        arena.bytes.removeAll(keepingCapacity: true)
        slots.removeAll(keepingCapacity: true)
        guard runs.count >= runsMax else { return }
        let merging = try Cursor(runs.map { (file, $0) })
        mergedRuns.append(try write { try merging.nextPiece(bytesTarget: Self.blockBytes)?.rows })
        runs = []
    }

    private func write(_ nextBlock: () throws -> PackedRows?) throws -> Range<Int> {
        let file = try file ?? ScratchFile(in: scratch)
        self.file = file
        let start = file.size
        while let block = try nextBlock() { try file.append(block.bytes) }
        return start..<file.size
    }
}

/// Negative, zero or positive, in the order of unsigned bytes.
package func compareBytes(_ a: ArraySlice<UInt8>, _ b: ArraySlice<UInt8>) -> Int {
    a.withUnsafeBytes { a in b.withUnsafeBytes { b in compareBytes(a, b) } }
}

func compareBytes(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
    guard let first = a.baseAddress, let second = b.baseAddress else { return a.count - b.count }
    let order = Int(memcmp(first, second, min(a.count, b.count)))
    return order != 0 ? order : a.count - b.count
}

extension ExternalSorter {
    /// The bytes of a number, which sort as it does.
    package static func ordered(_ number: UInt64) -> Bytes {
        withUnsafeBytes(of: number.bigEndian) { Bytes($0) }
    }
}
