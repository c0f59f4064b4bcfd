import Primitives
import StorageEngine

/// What the commands of one batch have written so far, over the engine's view: what a command reads
/// is this laid over that. Belongs to the apply thread; its size is bounded by
/// `RecordStore.batchBytesMax` and what one command may change.
///
/// A command's writes can be taken back until the next one begins.
///
/// Invariants:
/// 1. `sorted` holds the keys of the first `sorted.count` rows.
/// 2. `keyChanges` lead from the live keys of the engine's view, or from none after a wipe, to those that
///    a read finds now.
final class PendingWrites {
    typealias Row = PendingRows.Row

    private static let rowOverheadBytes: Int = 128

    private var rows = PendingRows()
    private var sorted: [Bytes] = []
    /// The last result of `sortedPlaces`. It is valid until a row is added.
    private var order: [Int] = []

    /// How many keys there were when the command in hand began.
    private var countBefore = 0
    /// What those held that the command has written over.
    private var undo: [(place: Int, row: Row)] = []

    /// Bytes of all that was written, with what was overwritten or taken back: never less than what
    /// `rows` holds.
    private(set) var bytesWritten = 0
    /// Which keys have come into being and gone, in order.
    private(set) var keyChanges: [KeyChange] = []
    private var keyChangesBefore = 0
    /// Ranges that the batch empties before anything else.
    private(set) var wiped: [RawRange] = []

    /// Ranges that the batch empties last.
    private var dropped: [RawRange] = []

    /// True when the engine's rows are to be overlooked.
    private(set) var hidesEngine = false

    /// About the memory of the rows, and of the records that were read for them.
    private var bytesHeld: Int = 0
    private let isLarge: () -> Void

    /// - Parameter isLarge: as for `RecordStore.applySome`.
    init(isLarge: @escaping () -> Void = {}) { self.isLarge = isLarge }

    /// Counts memory that the batch takes.
    func hold(_ bytes: Int) {
        bytesHeld += bytes
        if bytesHeld > RecordStore.largeBatchBytes { isLarge() }
    }

    /// Leaves the rows to the engine's batch, which frees them during its commit.
    func forgetRows() { (rows, sorted, order, undo) = (PendingRows(), [], [], []) }

    func row(_ key: Bytes) -> Row { rows.row(key) }

    func reserveCapacity(_ count: Int) { rows.reserveCapacity(count) }

    func put(_ key: Bytes, _ value: Bytes) {
        bytesWritten += key.count + value.count
        hold(Self.rowOverheadBytes + key.count + value.count)
        set(key, .value(value))
    }

    func delete(_ key: Bytes) {
        bytesWritten += key.count
        hold(Self.rowOverheadBytes + key.count)
        set(key, .deleted)
    }

    /// For a range that nothing reads any more: reads still see its rows. It is not taken back.
    func drop(_ range: RawRange) { dropped.append(range) }

    func note(_ change: KeyChange) { keyChanges.append(change) }

    /// Whether the batch writes a value to a row of the range.
    func hasPut(in range: RawRange) -> Bool {
        let entries = rows.entries
        let places: [Int] = sortedPlaces()
        var next: Int = binarySearch(from: 0, to: places.count) {
            !entries[places[$0]].key.precedes(range.lower)
        }
        while next < places.count, entries[places[next]].key.precedes(range.upper) {
            if case .value = entries[places[next]].row { return true }
            next += 1
        }
        return false
    }

    /// By how many live keys a range has grown.
    func keysAdded(in rows: RawRange) -> Int {
        keyChanges.reduce(0) { $0 + (rows.contains($1.row) ? $1.difference : 0) }
    }

    private func set(_ key: Bytes, _ row: Row) {
        guard let (place, previous) = rows.set(key, row), place < countBefore else { return }
        undo.append((place, previous))
    }

    // MARK: Commands

    func beginCommand() {
        countBefore = rows.count
        keyChangesBefore = keyChanges.count
        undo.removeAll(keepingCapacity: true)
    }

    /// Takes back what was written since `beginCommand`. A wipe is not taken back: a command wipes
    /// last of all that it may be refused for.
    func rollback() {
        for (place, row) in undo.reversed() { rows.set(row, at: place) }
        for place in countBefore..<rows.count { rows.set(.absent, at: place) }
        keyChanges.removeSubrange(keyChangesBefore...)
        beginCommand()
    }

    /// Forgets everything pending and empties the ranges, which must be all that the shard has.
    func wipe(_ ranges: [RawRange]) {
        precondition(
            undo.isEmpty && rows.count == countBefore, "wipe after writes of the same command")
        rows = PendingRows()
        sorted.removeAll()
        order.removeAll()
        dropped.removeAll()
        keyChanges.removeAll()
        beginCommand()
        (wiped, hidesEngine) = (ranges, true)
    }

    /// A range tombstone would keep ingested files out of the last level, so they would be compacted again.
    func skipWipes(where isEmpty: (RawRange) -> Bool) { wiped.removeAll(where: isEmpty) }

    // MARK: Order

    private func sortedPlaces() -> [Int] {
        if order.count != rows.count { order = rows.sortedPlaces() }
        return order
    }

    /// Keys in order, without duplicates. Some may have no row.
    func sortedKeys() -> [Bytes] {
        if sorted.count == rows.count { return sorted }
        let entries = rows.entries
        let unsorted = rows.sortedPlaces(from: sorted.count).map { entries[$0].key }
        var merged: [Bytes] = []
        merged.reserveCapacity(rows.count)
        var (old, new) = (0, 0)
        while old < sorted.count, new < unsorted.count {
            if sorted[old].precedes(unsorted[new]) {
                merged.append(sorted[old])
                old += 1
            } else {
                merged.append(unsorted[new])
                new += 1
            }
        }
        merged += sorted[old...]
        merged += unsorted[new...]
        sorted = merged
        return sorted
    }

    /// Everything pending, in the order of keys: an engine finds a place soonest near the one before.
    func write(into batch: inout WriteBatch) {
        // The applied row and the key counts follow.
        batch.reserveCapacity(wiped.count + rows.count + 2)
        for range in wiped { batch.deleteRange(from: range.lower, to: range.upper) }
        let entries = rows.entries
        for place in sortedPlaces() {
            switch entries[place].row {
            case .absent: continue
            case .deleted: batch.delete(entries[place].key)
            case .value(let value): batch.put(entries[place].key, value)
            }
        }
        for range in dropped { batch.deleteRange(from: range.lower, to: range.upper) }
    }
}

extension [Bytes] {
    /// The first position whose element is not below `key`, in an array in order.
    func lowerBound(_ key: Bytes) -> Int {
        binarySearch(from: 0, to: count) { !self[$0].precedes(key) }
    }
}

/// The first index in `start..<end` that matches, or `end`. All indices after a match must match too.
func binarySearch(from start: Int, to end: Int, where matches: (Int) -> Bool) -> Int {
    var (low, high) = (start, end)
    while low < high {
        let middle = low + (high - low) / 2
        if matches(middle) { high = middle } else { low = middle + 1 }
    }
    return low
}
