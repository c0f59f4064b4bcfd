import Primitives
import StorageEngine

/// The whole state of a shard at one moment, for another replica of its group, in parts that can be
/// asked for in any order and as often as needed (docs/formats/group-snapshot.md). Pins disk space
/// until it is released. Safe to use from several threads.
package struct GroupSnapshot: Sendable {
    /// Bytes of rows at which a part ends; one larger row makes a larger part.
    package static let partBytesTarget = 512 << 10

    private let view: any ReadView
    private let layout: KeyLayout
    private let parked = ParkedCursor()
    /// The entry that the state was applied through.
    package let appliedIndex: LogIndex
    /// `RecordStore.generation` of what it is of.
    package let generation: UInt64

    init(
        view: any ReadView, layout: KeyLayout, generation: UInt64
    ) throws(RecordStoreError) {
        self.view = view
        self.layout = layout
        self.generation = generation
        appliedIndex = try AppliedState.load(from: view, layout).appliedIndex
    }

    /// - Parameter place: where the part begins: empty, or `next` of the part before.
    package func part(
        from place: Bytes, bytesTarget: Int = partBytesTarget
    ) throws(RecordStoreError) -> GroupSnapshotPart {
        var part = GroupSnapshotPart(place: place, next: [], rows: [])
        var bytes = 0
        let tables = TableView(view: view, pending: nil)
        for span in layout.copiedSpans where place.lexicographicallyPrecedes(span.upper) {
            let lower = place.lexicographicallyPrecedes(span.lower) ? span.lower : place
            let range = RawRange(lower: lower, upper: span.upper)
            let cursor = try parked.cursor(range, in: tables)
            while let key = cursor.key {
                guard bytes < bytesTarget else {
                    part.next = parked.park(cursor, within: range).lower
                    return part
                }
                let value = cursor.value
                // Rot must not spread.
                try layout.check(key, value)
                part.rows.append(GroupSnapshotPart.Row(key: key, value: value))
                bytes += key.count + value.count
                try cursor.advance()
            }
        }
        return part
    }
}

extension RecordStore {
    /// The state as it is now.
    package func makeGroupSnapshot() throws(RecordStoreError) -> GroupSnapshot {
        let generation = generation
        guard trust == .trusted else { throw .distrusted }
        let view = try storage { () throws(StorageError) in try engine.makeReadOnceView() }
        return try GroupSnapshot(view: view, layout: layout, generation: generation)
    }
}
