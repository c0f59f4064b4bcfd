import Primitives
import RecordModel

/// The first places behind a moment, as many as there is memory for, whatever the order in which they
/// are found. When there is no room left the later half goes, and with it whatever comes after it.
struct SortedPlaces {
    /// Where a change stands among all changes.
    struct Moment: Comparable {
        var revision: Revision
        var subRevision: UInt32
        init(_ revision: Revision, _ subRevision: UInt32) {
            self.revision = revision
            self.subRevision = subRevision
        }

        /// Before every change.
        static let start = Moment(.none, 0)
        static func < (a: Self, b: Self) -> Bool {
            (a.revision, a.subRevision) < (b.revision, b.subRevision)
        }
    }

    /// Keys stand one after another in `keys`: an array for each would take more than most keys do.
    private struct Entry {
        var moment: Moment
        var isDeletion: Bool
        var isCurrent: Bool
        var size: UInt32
        var keyStart: UInt32
        var keyBytes: UInt32
    }

    private let after: Moment
    private let bytesMax: Int
    private var entries: [Entry] = []
    private var keys: Bytes = []
    /// The first that there was no room for.
    private var end: Moment?
    private(set) var isSorted = false

    init(after: Moment, bytesMax: Int) {
        self.after = after
        self.bytesMax = bytesMax
    }

    var isFirst: Bool { after == .start }
    /// Nothing comes after it.
    var isWhole: Bool { end == nil }
    var last: Moment? { entries.last?.moment }

    func wants(_ moment: Moment) -> Bool {
        moment > after && end.map { moment < $0 } ?? true
    }

    mutating func add(_ place: RevisionOrder.Place) {
        entries.append(
            Entry(
                moment: Moment(place.revision, place.subRevision), isDeletion: place.isDeletion,
                isCurrent: place.isCurrent, size: UInt32(place.size), keyStart: UInt32(keys.count),
                keyBytes: UInt32(place.key.count)))
        keys.append(contentsOf: place.key)
        if entries.count > 1, bytes > bytesMax { halve() }
    }

    /// All have been found.
    mutating func sort() {
        entries.sort { $0.moment < $1.moment }
        isSorted = true
    }

    /// nil behind the last, and before all have been found.
    func place(_ position: Int) -> RevisionOrder.Place? {
        guard isSorted, position < entries.count else { return nil }
        let entry = entries[position]
        return RevisionOrder.Place(
            revision: entry.moment.revision, subRevision: entry.moment.subRevision,
            key: Bytes(key(of: entry)), isDeletion: entry.isDeletion, size: Int(entry.size),
            isCurrent: entry.isCurrent)
    }

    private var bytes: Int { entries.count * MemoryLayout<Entry>.stride + keys.count }

    private func key(of entry: Entry) -> ArraySlice<UInt8> {
        keys[Int(entry.keyStart)..<Int(entry.keyStart + entry.keyBytes)]
    }

    private mutating func halve() {
        entries.sort { $0.moment < $1.moment }
        let kept = entries.count / 2
        end = entries[kept].moment
        entries.removeLast(entries.count - kept)
        var rest: Bytes = []
        rest.reserveCapacity(bytesMax)
        for position in entries.indices {
            let key = key(of: entries[position])
            entries[position].keyStart = UInt32(rest.count)
            rest.append(contentsOf: key)
        }
        keys = rest
    }
}
