import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Puts the versions of a descending walk of the change log in the order of their timestamps, by holding back late ones.
struct ChangesByTime {
    private typealias Place = (time: UInt64, position: VersionPosition)

    private let reader: RecordReader
    private let start: Place?
    /// Newest last.
    private var held: [Place] = []

    /// - Parameter last: the version at which the page before ended.
    init(_ reader: RecordReader, after last: RecordVersion?) {
        (self.reader, start) = (reader, last.map { ($0.timestamp.microseconds, $0.position) })
    }

    /// Whether no earlier page has passed the version.
    func isNew(_ version: RecordVersion) -> Bool {
        start.map { (version.timestamp.microseconds, version.position) < $0 } ?? true
    }

    mutating func hold(_ version: RecordVersion) {
        let place: Place = (version.timestamp.microseconds, version.position)
        held.insert(place, at: held.firstIndex { place < $0 } ?? held.count)
    }

    /// The newest held version, if nothing that was applied by a time can precede it.
    mutating func release(through time: UInt64) throws -> RecordVersion? {
        guard let next = held.last, next.time >= time else { return nil }
        return try reader.version(at: held.removeLast().position)
    }
}
