import Glibc
import HeapModule
import Primitives

/// Sorts keys with values in bounded memory, through a scratch file. Equal keys stay in the order in which they were
/// added. For one task at a time.
final class ExternalSorter {
    typealias Entry = (key: ArraySlice<UInt8>, value: ArraySlice<UInt8>)

    private static let blockBytes = 64 << 10

    private let scratch: String
    private let memoryBytes: Int
    /// Runs that are merged into one when there are this many, since a merge holds a block of each.
    private let runsMax: Int
    private var file: ScratchFile?
    private var arena: Bytes = []
    private var places: [(start: Int, keyEnd: Int, end: Int)] = []
    private var mergedRuns: [Range<Int>] = []
    private var runs: [Range<Int>] = []
    private(set) var count = 0

    init(scratch: String, memoryBytes: Int = 32 << 20, runsMax: Int = 512) {
        self.scratch = scratch
        self.memoryBytes = memoryBytes
        self.runsMax = runsMax
    }

    func add(key: ArraySlice<UInt8>, value: ArraySlice<UInt8> = []) throws {
        if arena.count + key.count + value.count + 24 * places.count > memoryBytes { try spill() }
        places.append((arena.count, arena.count + key.count, arena.count + key.count + value.count))
        arena += key
        arena += value
        count += 1
    }

    /// Reads all entries added so far, in order. It may be called again.
    func cursor() throws -> Cursor { try Self.cursor(merging: [self]) }

    /// Equal keys of different sorters come in any order.
    static func cursor(merging sorters: [ExternalSorter]) throws -> Cursor {
        try Cursor(
            sorters.flatMap { sorter in
                try sorter.spill()
                (sorter.arena, sorter.places) = ([], [])
                return (sorter.mergedRuns + sorter.runs).map { (sorter.file, $0) }
            })
    }

    private func spill() throws {
        guard !places.isEmpty else { return }
        arena.withUnsafeBytes { raw in
            places.sort {
                let order = compareBytes(
                    UnsafeRawBufferPointer(rebasing: raw[$0.start..<$0.keyEnd]),
                    UnsafeRawBufferPointer(rebasing: raw[$1.start..<$1.keyEnd]))
                return order < 0 || order == 0 && $0.start < $1.start
            }
        }
        var rest = places[...]
        runs.append(
            try write {
                rest.popFirst().map { (arena[$0.start..<$0.keyEnd], arena[$0.keyEnd..<$0.end]) }
            })
        arena.removeAll(keepingCapacity: true)
        places = []
        guard runs.count >= runsMax else { return }
        let merging = try Cursor(runs.map { (file, $0) })
        mergedRuns.append(try write(merging.next))
        runs = []
    }

    private func write(_ next: () throws -> Entry?) throws -> Range<Int> {
        let file = try file ?? ScratchFile(in: scratch)
        self.file = file
        let start = file.size
        var block = ByteWriter(reserving: 2 * Self.blockBytes)
        while let (key, value) = try next() {
            block.writeLengthPrefixed(key)
            block.writeLengthPrefixed(value)
            guard block.count >= Self.blockBytes else { continue }
            try file.append(block.bytes)
            block = ByteWriter(reserving: 2 * Self.blockBytes)
        }
        if block.count > 0 { try file.append(block.bytes) }
        return start..<file.size
    }

    final class Cursor {
        /// A run at its next entry.
        private final class Head: Comparable {
            let file: ScratchFile?
            var offset: Int
            let end: Int
            var block = ByteReader([])
            var entry: Entry = ([], [])

            init(_ file: ScratchFile?, _ run: Range<Int>) {
                (self.file, offset, end) = (file, run.lowerBound, run.upperBound)
            }

            /// False at the end of the run.
            func advance() throws -> Bool {
                if block.remaining == 0 {
                    guard offset < end, let file else { return false }
                    block = ByteReader(try file.block(at: &offset))
                }
                entry = (try block.readLengthPrefixed("key"), try block.readLengthPrefixed("value"))
                return true
            }

            static func == (a: Head, b: Head) -> Bool { a === b }

            /// A run that ends earlier in the file holds earlier additions.
            static func < (a: Head, b: Head) -> Bool {
                let order = compareBytes(a.entry.key, b.entry.key)
                return order < 0 || order == 0 && a.end < b.end
            }
        }

        /// The run with the next entry. It often has the following ones too, so it stays outside the heap.
        private var first: Head?
        private var others = Heap<Head>()

        fileprivate init(_ runs: [(ScratchFile?, Range<Int>)]) throws {
            for head in runs.map(Head.init) where try head.advance() { others.insert(head) }
            first = others.popMin()
        }

        func next() throws -> Entry? {
            guard let head = first else { return nil }
            let entry = head.entry
            if try !head.advance() {
                first = others.popMin()
            } else if let other = others.min, other < head {
                first = others.replaceMin(with: head)
            }
            return entry
        }
    }
}

/// Negative, zero or positive, in the order of unsigned bytes.
func compareBytes(_ a: ArraySlice<UInt8>, _ b: ArraySlice<UInt8>) -> Int {
    a.withUnsafeBytes { a in b.withUnsafeBytes { b in compareBytes(a, b) } }
}

private func compareBytes(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
    guard let first = a.baseAddress, let second = b.baseAddress else { return a.count - b.count }
    let order = Int(memcmp(first, second, min(a.count, b.count)))
    return order != 0 ? order : a.count - b.count
}
