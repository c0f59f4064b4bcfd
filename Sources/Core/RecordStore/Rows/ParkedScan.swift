import Synchronization

/// Keeps a scan of one view open between the steps of a long read. A new iterator seeks in every level and starts with
/// the smallest readahead, which takes more disk reads than the rows of a step do.
///
/// A scan is handed out once, and only for the place where it stopped, so copies of a reader and threads may share this.
final class ParkedScan<Place: Equatable & Sendable, Scan>: Sendable {
    /// An iterator pins memtables and replaced table files, so it is dropped after this many steps.
    private static var stepsMax: Int { 32 }

    private final class Parked: Sendable {
        let place: Place
        let scan: Mutex<Scan?>

        init(place: Place, scan: sending Scan) {
            self.place = place
            self.scan = Mutex(scan)
        }
    }

    private let parked = Mutex<Parked?>(nil)
    private let steps = Atomic<Int>(0)

    func take(at place: Place) -> Scan? {
        let found: Parked? = parked.withLock { $0.take() }
        guard let found, found.place == place else { return nil }
        return found.scan.withLock { $0.take() }
    }

    /// Not after an error, which an iterator keeps.
    func park(_ scan: sending Scan, at place: Place) {
        guard steps.wrappingAdd(1, ordering: .relaxed).newValue % Self.stepsMax != 0 else { return }
        let next = Parked(place: place, scan: scan)
        parked.withLock { $0 = next }
    }
}

/// By the range that it has not read yet.
typealias ParkedCursor = ParkedScan<RawRange, TableCursor>

extension ParkedScan where Place == RawRange, Scan == TableCursor {
    /// A cursor at the first row of the range.
    func cursor(_ range: RawRange, in tables: TableView) throws(RecordStoreError) -> TableCursor {
        if let cursor = take(at: range) { return cursor }
        return try tables.cursor(range)
    }

    /// - Returns: the rest of the cursor's range.
    func park(_ cursor: sending TableCursor, within range: RawRange) -> RawRange {
        let rest = RawRange(lower: cursor.key ?? range.upper, upper: range.upper)
        if cursor.key != nil { park(cursor, at: rest) }
        return rest
    }
}
