import Primitives

/// Writes a database file of bbolt from the first page to the last: buckets in, pages out
/// (docs/formats/etcd-snapshot.md). Names of buckets and keys within one must ascend as bytes, which
/// is a precondition.
///
/// The first pages say how many there are. So the same buckets are given twice: to a writer that
/// measures, for which the sizes of values do, and to one that knows the number.
package struct BoltWriter: Sendable {
    package static let pageBytes = BoltNode.pageBytes
    /// Two that say where everything is, and the list of free pages.
    private static let firstPages: UInt64 = 3

    private let total: UInt64?
    private var pages: BoltPages
    private var top = BoltTree()
    private var bucket: (name: Bytes, tree: BoltTree, last: Bytes)?
    private var lastName: Bytes = []

    /// - Parameter pageCount: what a measuring writer has counted; nil: measure.
    package init(pageCount: UInt64? = nil) {
        total = pageCount
        pages = BoltPages(isMeasured: pageCount == nil)
        pages.count = Self.firstPages
        guard let pageCount else { return }
        for id in UInt64(0)...1 { writeMeta(id, pageCount) }
        BoltNode.writeHeader(2, Self.freeListFlag, count: 0, into: &pages.output)
        BoltNode.fillPage(&pages.output)
    }

    /// Only sizes are looked at, and no pages come out.
    package var isMeasuring: Bool { total == nil }
    /// Pages so far; once finished, of the whole file.
    package var pageCount: UInt64 { pages.count }
    /// Bytes that `takePages` would return.
    package var bytesWritten: Int { pages.output.count }

    /// - Parameter name: of 1,024 bytes at most, so that the root is one page.
    package mutating func begin(_ name: Bytes) {
        precondition(bucket == nil, "a bucket begins within another")
        precondition(name.count <= 1024, "a bucket's name has \(name.count) bytes")
        precondition(
            lastName.lexicographicallyPrecedes(name), "bucket \(name) comes after \(lastName)")
        lastName = name
        bucket = (name, BoltTree(), [])
    }

    package mutating func add(_ key: Bytes, _ value: Bytes) {
        add(BoltNode.Element(key: key, value: value, valueBytes: value.count))
    }

    /// To a writer that measures.
    package mutating func add(_ key: Bytes, valueBytes: Int) {
        precondition(isMeasuring, "a size in place of a value")
        add(BoltNode.Element(key: key, valueBytes: valueBytes))
    }

    private mutating func add(_ element: BoltNode.Element) {
        guard let last = bucket?.last else { preconditionFailure("a key outside of any bucket") }
        precondition(
            last.lexicographicallyPrecedes(element.key), "key \(element.key) comes after \(last)")
        bucket?.last = element.key
        bucket?.tree.add(element, to: &pages)
    }

    package mutating func end() {
        guard var ended = bucket else { preconditionFailure("the end of no bucket") }
        bucket = nil
        let root = ended.tree.finish(&pages)
        var value = ByteWriter(reserving: 32)
        value.write(root ?? 0)
        value.write(UInt64(0))
        // Without a root the bucket's only node, an empty leaf, stands here itself.
        if root == nil { BoltNode.writeHeader(0, BoltNode.leafFlag, count: 0, into: &value) }
        top.add(
            BoltNode.Element(
                key: ended.name, value: value.bytes, valueBytes: value.count, isBucket: true),
            to: &pages)
    }

    /// After the last bucket; there must be one.
    package mutating func finish() {
        precondition(bucket == nil, "the file ends within a bucket")
        let root = top.finish(&pages)
        precondition(root == pages.count - 1, "the last page is not the root, \(root ?? 0) is")
        precondition(
            total ?? pages.count == pages.count,
            "\(total ?? 0) pages were measured, \(pages.count) written")
    }

    /// Whole pages, to follow those taken before.
    package mutating func takePages() -> Bytes {
        let written = pages.output.bytes
        pages.output = ByteWriter(reserving: written.count)
        return written
    }

    // MARK: First pages

    private static let metaFlag: UInt16 = 0x04
    private static let freeListFlag: UInt16 = 0x10
    private static let magic: UInt32 = 0xED0C_DAED
    private static let version: UInt32 = 2

    private mutating func writeMeta(_ id: UInt64, _ pageCount: UInt64) {
        var meta = ByteWriter(reserving: 64)
        meta.write(Self.magic)
        meta.write(Self.version)
        meta.write(UInt32(Self.pageBytes))
        meta.write(UInt32(0))
        meta.write(pageCount - 1)
        meta.write(UInt64(0))
        meta.write(UInt64(2))
        meta.write(pageCount)
        // The number of the transaction: the higher one is read, and the next goes to the other page.
        meta.write(id)
        meta.write(Self.checksum(meta.bytes))
        BoltNode.writeHeader(id, Self.metaFlag, count: 0, into: &pages.output)
        pages.output.writeRaw(meta.bytes)
        BoltNode.fillPage(&pages.output)
    }

    /// FNV-1a of 64 bits (draft-eastlake-fnv).
    static func checksum(_ bytes: Bytes) -> UInt64 {
        bytes.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 }
    }
}
