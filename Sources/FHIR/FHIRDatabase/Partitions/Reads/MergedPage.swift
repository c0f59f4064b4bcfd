import FHIRSearch
import Primitives
import RecordModel

/// The next results of one partition, in order.
struct PartitionPage<Value: WireValue>: WireValue {
    struct Item: WireValue {
        var value: Value
        /// Orders it among the results of all partitions.
        var order: Bytes
        var bytes: Int
        /// Where the partition's results continue after it.
        var cursor: Search.Cursor
    }

    var items: [Item] = []
    /// nil after the last result.
    var next: Search.Cursor?
}

extension PartitionPage {
    func write(to wire: inout ByteWriter) { wire.put(items, next) }

    init(from wire: inout ByteReader) throws {
        self.init(items: try wire.take(), next: try wire.takeOptional())
    }
}

extension PartitionPage.Item {
    func write(to wire: inout ByteWriter) { wire.put(value, order, bytes, cursor) }

    init(from wire: inout ByteReader) throws {
        self.init(
            value: try wire.take(), order: try wire.take(), bytes: try wire.take(),
            cursor: try wire.take())
    }
}

/// Merges the results of several partitions. A result is taken only when every partition has shown its next one, so
/// the order is exact.
///
/// Invariants:
/// 1. It takes at most `count` results, and none until the offset has been skipped.
/// 2. A partition is asked again only when its results so far have all been taken or skipped, so none is lost.
struct MergedPage<Value: WireValue> {
    private struct Stream {
        var cursor: Search.Cursor
        var items: ArraySlice<PartitionPage<Value>.Item>
        var next: Search.Cursor?
        /// The work limit ended its last page before the first result.
        var isStalled: Bool
    }

    private var streams: [Int: Stream] = [:]
    private(set) var items: [PartitionPage<Value>.Item] = []
    /// The part of the offset that has not been skipped.
    private(set) var toSkip: Int
    private let count: Int
    private var freeBytes: Int

    init(skipping offset: Int, count: Int, bytesMax: Int) {
        (toSkip, self.count, freeBytes) = (offset, count, bytesMax)
    }

    /// Of the partitions that have more results.
    var cursors: [Int: Search.Cursor] {
        streams.compactMapValues { $0.items.isEmpty ? $0.next : $0.cursor }
    }

    /// What to ask of each of so many partitions: about twice its share.
    func share(among partitions: Int) -> (count: Int, bytesMax: Int) {
        let (wanted, parts) = (min(toSkip + count - items.count, 1_000), max(1, partitions))
        return (min(wanted, 2 * wanted / parts + 2), min(freeBytes, 2 * freeBytes / parts + 1))
    }

    mutating func add(_ page: PartitionPage<Value>, of partition: Int, from cursor: Search.Cursor) {
        precondition(
            streams[partition]?.items.isEmpty != false,
            "a page of partition \(partition) replaces results that have not been taken")
        streams[partition] = Stream(
            cursor: cursor, items: page.items[...], next: page.next, isStalled: page.items.isEmpty)
    }

    /// Takes results until the page is complete or some partitions must be asked again.
    ///
    /// - Returns: the cursors of those partitions; none if the page is complete.
    mutating func advance() -> [Int: Search.Cursor] {
        defer {
            precondition(
                items.count <= count && (items.isEmpty || toSkip == 0),
                "\(items.count) of \(count) results were taken, with \(toSkip) left to skip")
        }
        while items.count < count, freeBytes > 0 {
            let drained = streams.filter { $1.items.isEmpty && $1.next != nil }
            if drained.values.contains(where: \.isStalled) { break }
            guard drained.isEmpty else { return drained.compactMapValues(\.next) }
            let heads: [(partition: Int, order: Bytes)] = streams.compactMap { partition, stream in
                stream.items.first.map { (partition, $0.order) }
            }
            guard
                let partition = heads.min(by: { $0.order.lexicographicallyPrecedes($1.order) })?
                    .partition,
                let item = streams[partition]?.items.popFirst()
            else { break }
            streams[partition]?.cursor = item.cursor
            if toSkip > 0 {
                toSkip -= 1
            } else {
                items.append(item)
                freeBytes -= item.bytes
            }
        }
        return [:]
    }
}
