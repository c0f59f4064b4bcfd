import Primitives

@testable import BoltFile

/// Reads a whole database file of bbolt, and holds it against what bbolt's own check and its writes
/// rely on.
struct BoltReader {
    struct Broken: Error, CustomStringConvertible {
        var description: String
    }
    struct Row: Equatable {
        var key: Bytes
        var value: Bytes
        fileprivate var isBucket = false

        init(_ key: Bytes, _ value: Bytes) {
            self.key = key
            self.value = value
        }
    }
    struct Bucket: Equatable {
        var name: Bytes
        var rows: [Row]
    }

    private let file: Bytes
    private var isSeen: [Bool]
    /// Levels of the deepest bucket.
    private(set) var depth = 0
    private(set) var overflowPages = 0
    private(set) var buckets: [Bucket] = []

    init(_ file: Bytes) throws {
        self.file = file
        try require(file.count.isMultiple(of: 4096), "the file ends within a page")
        isSeen = [Bool](repeating: false, count: file.count / 4096)
        for page in 0...1 {
            try require(number(page * 4096, 8) == page && number(page * 4096 + 8, 2) == 4, "meta")
            let meta = page * 4096 + 16
            let fields = [number(meta, 4), number(meta + 4, 4), number(meta + 8, 4)]
            try require(fields == [0xED0C_DAED, 2, 4096], "meta begins with \(fields)")
            try require(number(meta + 32, 8) == 2, "the list of free pages is elsewhere")
            try require(number(meta + 40, 8) == isSeen.count, "the number of pages is another")
            try require(number(meta + 48, 8) == page, "the transaction is another")
            try require(
                BoltWriter.checksum(Bytes(file[meta..<meta + 56]))
                    == UInt64(bitPattern: Int64(number(meta + 56, 8))), "checksum of page \(page)")
            isSeen[page] = true
        }
        try require(number(2 * 4096 + 8, 2) == 0x10 && number(2 * 4096 + 10, 2) == 0, "free list")
        isSeen[2] = true
        for row in try tree(number(16 + 16, 8), 1) {
            try require(row.isBucket, "a key stands beside the buckets")
            let root = row.value[..<8].reversed().reduce(0) { $0 << 8 | Int($1) }
            // Without a root: an empty leaf in the value.
            let empty = Bytes(repeating: 0, count: 24) + [2, 0, 0, 0, 0, 0, 0, 0]
            try require(root > 0 || row.value == empty, "an empty bucket")
            buckets.append(Bucket(name: row.key, rows: root == 0 ? [] : try tree(root, 1)))
        }
        try require(
            isSeen.allSatisfy(\.self), "nothing leads to page \(isSeen.firstIndex(of: false)!)")
    }

    private mutating func tree(_ page: Int, _ level: Int) throws -> [Row] {
        depth = max(depth, level)
        let start = page * 4096
        try require(number(start, 8) == page, "page \(page) calls itself \(number(start, 8))")
        let (flags, count) = (number(start + 8, 2), number(start + 10, 2))
        let overflow = number(start + 12, 4)
        overflowPages += overflow
        for taken in page...page + overflow {
            try require(!isSeen[taken], "two ways lead to page \(taken)")
            isSeen[taken] = true
        }
        try require(flags == 1 || flags == 2, "page \(page) has flags \(flags)")
        try require(count >= (flags == 1 ? 2 : 1), "page \(page) has \(count) elements")
        var rows: [Row] = []
        for place in (0..<count).map({ start + 16 + $0 * 16 }) {
            let isLeaf = flags == 2
            let key = place + number(place + (isLeaf ? 4 : 0), 4)
            let keyEnd = key + number(place + (isLeaf ? 8 : 4), 4)
            let valueEnd = keyEnd + (isLeaf ? number(place + 12, 4) : 0)
            try require(valueEnd <= start + (overflow + 1) * 4096, "an element leaves its page")
            if isLeaf {
                var row = Row(Bytes(file[key..<keyEnd]), Bytes(file[keyEnd..<valueEnd]))
                row.isBucket = number(place, 4) == 1
                rows.append(row)
            } else {
                let below = try tree(number(place + 8, 8), level + 1)
                try require(below[0].key == Bytes(file[key..<keyEnd]), "a branch names other keys")
                rows += below
            }
        }
        return rows
    }

    /// Little-endian.
    private func number(_ place: Int, _ bytes: Int) -> Int {
        Int(
            truncatingIfNeeded: file[place..<place + bytes].reversed().reduce(UInt64(0)) {
                $0 << 8 | UInt64($1)
            })
    }
}

private func require(_ condition: Bool, _ what: @autoclosure () -> String) throws {
    guard condition else { throw BoltReader.Broken(description: what()) }
}
