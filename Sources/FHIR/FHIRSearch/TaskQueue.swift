import JSON
import Primitives
import RecordModel
import RecordStore

/// The index rows of the Tasks in the view's own partition that have one identifier of `ServiceTerms.queueSystem`.
///
/// A service can append a mark to a Task's term. That creates no version, so it cannot conflict with a revert or a
/// replay. A new version or a new index has the plain term again.
package struct TaskQueue {
    package struct Mark: Comparable, Sendable {
        /// One of `TaskQueue.states`, whose meaning is the service's.
        let state: UInt8
        let time: Int64

        package init(_ state: UInt8, at time: Int64) {
            precondition(TaskQueue.states.contains(state), "a restore would keep the mark \(state)")
            (self.state, self.time) = (state, time)
        }

        package static func < (a: Mark, b: Mark) -> Bool { (a.state, a.time) < (b.state, b.time) }
    }

    package typealias Row = (key: Bytes, revision: Revision, time: Int64)

    private static let states: ClosedRange<UInt8> = 1...5
    private static let identifier: Parameter? = Parameter.standard("identifier", of: "Task")
    private static let identifierPrefix: Bytes = Term.make(identifier?.id ?? [], .token)

    private let view: SearchView
    private let term: Bytes
    private let isQueued: Criterion

    package init(_ code: String, in view: SearchView) throws {
        guard let parameter = Self.identifier else {
            throw SearchError.invalid("identifier", "Task lacks it")
        }
        let system: String = view.serviceTerms.queueSystem
        self.view = view
        term = Term.make(parameter.id, .token, code.utf8, system)
        isQueued = view.criterion(
            parameter, view.parser(parameter).token(system: system, code: code))
    }

    /// A restore derives the terms of a marked Task again, since the mark may not hold in the restored state.
    static func isMarked(_ term: UnsafeRawBufferPointer) -> Bool {
        term.count > 10 && term[term.count - 10] == 0 && states.contains(term[term.count - 9])
            && term.starts(with: identifierPrefix)
    }

    private func term(with mark: Mark) -> Bytes { term + [0, mark.state] + Term.bytes(mark.time) }

    /// The oldest Tasks that have no mark, or one of these. A row's time is its version's, in microseconds.
    package func oldest(_ count: Int, orMarked marks: [Range<Mark>], excluding: Set<Bytes>) throws
        -> [Row]
    {
        var criterion: Criterion = isQueued
        criterion.filters =
            [.exact(term)]
            + marks.map {
                let (lower, upper) = (term(with: $0.lowerBound), term(with: $0.upperBound))
                return TermFilter(range: TermRange(lower: lower, upper: upper), isExact: true)
            }
        let hits: [Hit] = try view.find(
            "Task", [criterion, .inOwnPartition], limit: count + excluding.count, workMax: .max
        ).hits
        return try hits.filter { !excluding.contains($0.key) }.map { hit in
            let time: UInt64 =
                try hit.entry?.microseconds ?? hit.stored(in: view).record.timestamp.microseconds
            return (hit.key, hit.position.revision, Int64(clamping: time))
        }
    }

    /// The Tasks whose marks have this state and the earliest times.
    package func earliest(_ count: Int, marked state: UInt8) throws -> [Row] {
        let reader = try view.reader.latest
        let postings = try reader.postings(in: .prefix(term + [0, state]))
        var rows: [Row] = []
        while rows.count < count, let posting = try postings.next() {
            let key: Bytes = try reader.derivedEntry(at: posting.position).key
            rows.append((key, posting.position.revision, Term.timeSpan(of: posting.term).upper))
        }
        return rows
    }

    /// Marks versions in each of the queues that has them. nil if none has, or there is no index.
    package static func command(
        marking tasks: [(key: Bytes, revision: Revision, mark: Mark)], in queues: [TaskQueue]
    ) throws -> DerivedCommand? {
        guard let view = queues.first?.view, let state = view.indexState,
            let definition = view.definition
        else { return nil }
        var changed: [DerivedCommand.Entry] = []
        for (key, revision, mark) in tasks {
            guard let record = try view.reader.record(key), record.modRevision == revision,
                let task = Resource(record, position: .first(of: revision))
            else { continue }
            // The stored terms may be those of an earlier pass.
            var all: DerivedTerms = definition.terms(of: task.tree, key: key)
            let marked: [Bytes]? = all.terms?.map { plain in
                queues.first { $0.term == plain }?.term(with: mark) ?? plain
            }
            guard marked != all.terms else { continue }
            all.terms = marked
            changed.append(DerivedCommand.Entry(revision: revision, terms: all))
        }
        return changed.isEmpty ? nil : .step(pass: state.pass, entries: changed, advance: nil)
    }
}
