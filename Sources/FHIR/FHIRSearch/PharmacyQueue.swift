import JSON
import Primitives
import RecordModel
import RecordStore

/// The index rows of the Tasks that await one pharmacy's download (docs/formats/derived-index.md, "Pharmacy queues").
///
/// A download defers a Task that it cannot release, by appending a reason and a time to the term of its queue identifier.
/// That creates no version, so it cannot conflict with a revert or a replay. A new version or a new index has the plain
/// term again. An urgent Task has a second identifier, whose term is deferred with the first.
package struct PharmacyQueue {
    package enum Reason: Int, Sendable {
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

    private let view: SearchView
    private let term: Bytes
    private let urgentTerm: Bytes
    private let isQueued: Criterion
    private let isUrgent: Criterion

    /// The value of an urgent Task's second identifier.
    package static func urgentCode(of pharmacy: String) -> String { pharmacy + ":urgent" }

    package init(of pharmacy: String, in view: SearchView) throws {
        guard let parameter = Parameter.standard("identifier", of: "Task") else {
            throw SearchError.invalid("identifier", "Task lacks it")
        }
        self.view = view
        term = Term.make(parameter.id, .token, pharmacy.utf8, Self.system)
        isQueued = view.criterion(
            parameter, view.parser(parameter).token(system: Self.system, code: pharmacy))
        let urgent: String = Self.urgentCode(of: pharmacy)
        urgentTerm = Term.make(parameter.id, .token, urgent.utf8, Self.system)
        isUrgent = view.criterion(
            parameter, view.parser(parameter).token(system: Self.system, code: urgent))
    }

    private func prefix(_ reason: Reason, of term: Bytes) -> Bytes {
        term + [0, UInt8(reason.rawValue)]
    }

    /// The oldest entries of the view's own partition that are not deferred at this time: a page of the urgent ones, and
    /// then of the others.
    package func ready(at now: Int64, excluding: Set<Bytes>) throws -> [Entry] {
        let urgent = try ready(isUrgent, urgentTerm, as: .urgent, at: now, excluding: excluding)
        guard urgent.count < Self.pageCount else { return urgent }
        return try urgent
            + ready(isQueued, term, as: nil, at: now, excluding: excluding.union(urgent.map(\.key)))
    }

    private func ready(
        _ criterion: Criterion, _ term: Bytes, as reason: Reason?, at now: Int64,
        excluding: Set<Bytes>
    ) throws -> [Entry] {
        let (early, expired) = (prefix(.early, of: term), prefix(.expired, of: term))
        var isReady = criterion
        isReady.filters = [
            TermRange.exact(term),
            TermRange(lower: early, upper: early + Term.bytes(now + 1)),
            TermRange(lower: expired + Term.bytes(now + 1), upper: prefix(.failed, of: term)),
        ].map { TermFilter(range: $0, isExact: true) }
        let hits = try view.find(
            "Task", [isReady, .inOwnPartition], limit: Self.pageCount + excluding.count,
            workMax: .max
        ).hits
        return try hits.filter { !excluding.contains($0.key) }.map { hit in
            let time: UInt64 =
                try hit.entry?.microseconds ?? hit.stored(in: view).record.timestamp.microseconds
            return Entry(
                key: hit.key, reason: reason, time: Int64(clamping: time),
                revision: hit.position.revision)
        }
    }

    /// The entries with the earliest times.
    package func deferred(as reason: Reason) throws -> [Entry] {
        let reader = try view.reader.latest
        let postings = try reader.postings(in: .prefix(prefix(reason, of: term)))
        var entries: [Entry] = []
        while entries.count < Self.pageCount, let posting = try postings.next() {
            entries.append(
                Entry(
                    key: try reader.derivedEntry(at: posting.position).key, reason: reason,
                    time: Term.timeSpan(of: posting.term).upper, revision: posting.position.revision
                ))
        }
        return entries
    }

    /// nil if the view's own partition has none of these versions, or no index.
    package func command(deferring entries: [Entry]) throws -> DerivedCommand? {
        guard let state = view.indexState, let definition = view.definition else { return nil }
        var changed: [DerivedCommand.Entry] = []
        for entry in entries {
            guard let reason = entry.reason, let record = try view.reader.record(entry.key),
                record.modRevision == entry.revision,
                let task = Resource(record, position: .first(of: entry.revision))
            else { continue }
            // The stored terms may be those of an earlier pass.
            var all = definition.terms(of: task.tree, key: entry.key)
            guard let terms = all.terms, terms.contains(term) || terms.contains(urgentTerm)
            else { continue }
            all.terms = terms.map {
                $0 == term || $0 == urgentTerm
                    ? prefix(reason, of: $0) + Term.bytes(entry.time) : $0
            }
            changed.append(DerivedCommand.Entry(revision: entry.revision, terms: all))
        }
        return changed.isEmpty ? nil : .step(pass: state.pass, entries: changed, advance: nil)
    }
}
