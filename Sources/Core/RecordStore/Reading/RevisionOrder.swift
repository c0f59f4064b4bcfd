import Primitives
import RecordModel

extension RecordReader {
    /// Every version that a read at the compaction floor or above can see, in the order of changes.
    ///
    /// - Parameters:
    ///   - sortedBytesMax: what may be held at once to put them in order.
    ///   - measure: the size that the caller wants to know of each before it is read again.
    package func versionsInOrder(
        sortedBytesMax: Int = RevisionOrder.sortedBytesMax,
        measure: @escaping (RecordVersion) -> Int
    ) throws(RecordReadFailure) -> RevisionOrder {
        _ = try shard()
        return RevisionOrder(self, sortedBytesMax, measure)
    }
}

/// Versions are stored by key, and removal takes away the rows of `revisions` that would lead to
/// those older than the compaction floor. So they are put in order here: a pass over the keyspace
/// finds the places of as many of the next ones as memory may hold, and is repeated for those after
/// them. What is held of a version is its place and its key, never its value.
///
/// Of one thread.
package struct RevisionOrder {
    /// Some two million versions. About as much again is taken for moments.
    package static let sortedBytesMax = 128 << 20
    /// Versions that one step looks at.
    private static let stepRows = 4096
    /// Or fewer, when they are large: between two steps it is seen that nobody wants more.
    private static let stepBytes = 16 << 20

    package struct Place: Sendable {
        package var revision: Revision
        package var subRevision: UInt32
        package var key: Bytes
        package var isDeletion: Bool
        /// What `measure` said.
        package var size: Int
        var isCurrent: Bool
    }

    package enum Step {
        case version(Place)
        /// Some more have been looked at: the caller may see whether it still wants them.
        case searching
        case end
    }

    /// Sizes of all versions that the first pass has met so far; at its end, of all there are.
    package private(set) var bytesFound = 0

    private let reader: RecordReader
    private let measure: (RecordVersion) -> Int
    private let sortedBytesMax: Int
    private var batch: SortedPlaces
    private var position = 0
    private var scan: RowScan?
    /// Of the current pass.
    private var audit: ExportAudit?
    private var isFirstPass = true

    fileprivate init(
        _ reader: RecordReader, _ sortedBytesMax: Int, _ measure: @escaping (RecordVersion) -> Int
    ) {
        self.reader = reader
        self.sortedBytesMax = sortedBytesMax
        self.measure = measure
        batch = SortedPlaces(after: .start, bytesMax: sortedBytesMax)
    }

    package mutating func next() throws(RecordStoreError) -> Step {
        if let place = batch.place(position) {
            position += 1
            return .version(place)
        }
        if batch.isSorted {
            guard let last = batch.last, !batch.isWhole else { return .end }
            batch = SortedPlaces(after: last, bytesMax: sortedBytesMax)
            position = 0
        }
        try search()
        return .searching
    }

    /// To the first version again.
    package mutating func rewind() {
        position = 0
        if batch.isFirst && batch.isSorted { return }
        scan = nil
        batch = SortedPlaces(after: .start, bytesMax: sortedBytesMax)
    }

    /// The version that stands there.
    package func version(at place: Place) throws(RecordStoreError) -> RecordVersion {
        let layout = reader.layout
        let row =
            place.isCurrent
            ? layout.current(place.key)
            : layout.history(place.key, place.revision, place.subRevision)
        guard let raw = try reader.tables.value(for: row) else {
            throw .inconsistent(
                "the version at revision \(place.revision) disappeared during the read")
        }
        return try StoredVersion.decode(
            raw, key: place.key, in: place.isCurrent ? .current : .history)
    }

    private mutating func search() throws(RecordStoreError) {
        let scan: RowScan
        if let begun = self.scan {
            scan = begun
        } else {
            scan = try RowScan(
                reader.layout, reader.tables, hidingThrough: reader.compactRevision)
            audit = ExportAudit(reader, floor: reader.compactRevision)
        }
        self.scan = scan
        var bytes = 0
        for _ in 0..<Self.stepRows where bytes < Self.stepBytes {
            guard let row = try scan.next() else {
                try audit?.finish()
                self.scan = nil
                isFirstPass = false
                batch.sort()
                return
            }
            audit?.add(row)
            let moment = SortedPlaces.Moment(row.place.revision, row.place.subRevision)
            guard isFirstPass || batch.wants(moment) else { continue }
            let size = measure(try version(of: row))
            bytes += row.fields.count
            if isFirstPass { bytesFound += size }
            if batch.wants(moment) {
                batch.add(
                    Place(
                        revision: row.place.revision, subRevision: row.place.subRevision,
                        key: row.key, isDeletion: RecordVersion.isDeletion(fields: row.fields),
                        size: size, isCurrent: row.place.isCurrent))
            }
        }
        try audit?.catchUp()
    }

    private func version(of row: RowScan.Row) throws(RecordStoreError) -> RecordVersion {
        var fields = ByteReader(row.fields)
        do {
            return try RecordVersion(key: row.key, decodingFields: &fields)
        } catch {
            throw .corruptRow(table: row.place.isCurrent ? "current" : "history", error)
        }
    }
}
