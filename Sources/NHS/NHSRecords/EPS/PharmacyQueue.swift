import FHIRSearch
import Primitives
import RecordModel

/// The index rows of the Tasks that await one pharmacy's download (docs/formats/derived-index.md, "Pharmacy queues").
///
/// A download defers a Task that it cannot release, by marking the term of its queue identifier with a reason and a time.
/// An urgent Task has a second identifier, whose term is deferred with the first.
package struct PharmacyQueue {
    package enum Reason: UInt8, Sendable {
        /// The time is when it becomes due.
        case early = 1
        /// The time is when it expired. It is ready before that, in case the deferring member's clock was wrong.
        case expired
        /// For these two, the time is that of the last check.
        case failed, suspended
        /// It is ready, and goes before the others. No term has this reason.
        case urgent
    }

    package struct Entry: Sendable {
        package var key: Bytes
        /// nil if it is ready and routine.
        package var reason: Reason?
        /// In milliseconds. For a ready entry it is the version's timestamp, in microseconds.
        package var time: Int64
        /// The version that a deferral applies to.
        package var revision: Revision

        package init(key: Bytes, reason: Reason?, time: Int64, revision: Revision) {
            (self.key, self.reason, self.time, self.revision) = (key, reason, time, revision)
        }
    }

    package static let system = "urn:spine:eps:nominated"
    /// Of the ready entries, and of those with each reason.
    package static let pageCount = 25

    private let all, urgent: TaskQueue

    /// The value of an urgent Task's second identifier.
    static func urgentCode(of pharmacy: String) -> String { pharmacy + ":urgent" }

    package init(of pharmacy: String, in view: SearchView) throws {
        all = try TaskQueue(pharmacy, in: view)
        urgent = try TaskQueue(Self.urgentCode(of: pharmacy), in: view)
    }

    /// The oldest entries of the view's own partition that are not deferred at this time: a page of the urgent ones, and
    /// then of the others.
    package func ready(at now: Int64, excluding: Set<Bytes>) throws -> [Entry] {
        let marks: [Range<TaskQueue.Mark>] = [
            Reason.early.mark(at: .min)..<Reason.early.mark(at: now + 1),
            Reason.expired.mark(at: now + 1)..<Reason.failed.mark(at: .min),
        ]
        let first: [Entry] = try urgent.oldest(
            Self.pageCount, orMarked: marks, excluding: excluding
        ).map { Entry($0, .urgent) }
        guard first.count < Self.pageCount else { return first }
        let others: [TaskQueue.Row] = try all.oldest(
            Self.pageCount, orMarked: marks, excluding: excluding.union(first.map(\.key)))
        return first + others.map { Entry($0, nil) }
    }

    /// The entries with the earliest times.
    package func deferred(as reason: Reason) throws -> [Entry] {
        try all.earliest(Self.pageCount, marked: reason.rawValue).map { Entry($0, reason) }
    }

    /// nil if the view's own partition has none of these versions, or no index.
    package func command(deferring entries: [Entry]) throws -> DerivedCommand? {
        try TaskQueue.command(
            marking: entries.compactMap { entry in
                entry.reason.map { (entry.key, entry.revision, $0.mark(at: entry.time)) }
            }, in: [all, urgent])
    }
}

extension PharmacyQueue.Reason {
    fileprivate func mark(at time: Int64) -> TaskQueue.Mark { TaskQueue.Mark(rawValue, at: time) }
}

extension PharmacyQueue.Entry {
    fileprivate init(_ row: TaskQueue.Row, _ reason: PharmacyQueue.Reason?) {
        self.init(key: row.key, reason: reason, time: row.time, revision: row.revision)
    }
}
