import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import Synchronization

/// One partition's part of an export with `_since`: the changes that bring a copy from that time up to the job's.
struct ExportIncrement: Sendable {
    /// Finds the exported patients in the state that a view shows, once for all types.
    private final class Patients: @unchecked Sendable {
        let job: ExportJob
        let parameters: ExportParameters
        /// A reader runs one view at a time.
        private weak var lastView: SearchView?
        private var lastIDs: Set<String>?

        init(_ job: ExportJob, _ parameters: ExportParameters) {
            (self.job, self.parameters) = (job, parameters)
        }

        /// Without those that merges add; nil for all patients.
        private func named(in view: SearchView, isBefore: Bool) throws -> Set<String>? {
            guard let id = job.group else { return parameters.patients }
            let time: Int64? = isBefore ? parameters.since : Int64(clamping: job.time)
            let members: Set<String> =
                try view.resource(KeptResource.key("Group", id)).map {
                    try GroupMembers(of: $0, at: time, in: view).patients
                } ?? []
            return parameters.patients?.intersection(members) ?? members
        }

        func all(in view: SearchView, isBefore: Bool) throws -> Set<String>? {
            if lastView !== view {
                lastIDs = try named(in: view, isBefore: isBefore).map(
                    view.patientRecords.linked(to:))
                lastView = view
            }
            return lastIDs
        }
    }

    private let job: ExportJob
    private let parameters: ExportParameters
    private let reader: ChangeReader
    /// In the partition's `SpanCache`.
    private let name: String
    private var place: ChangePlace
    private(set) var isFinished = false

    var position: VersionPosition? { isFinished ? nil : place.position }

    /// - Parameter start: a `position` of an earlier one for the same types.
    init(
        _ job: ExportJob, types: [String], in partition: Partition, from start: VersionPosition?
    ) throws {
        let parameters = try ExportParameters(
            job.items, isSystemLevel: job.isSystemLevel, zone: partition.db.settings.zone)
        (self.job, self.parameters) = (job, parameters)
        var place = ChangePlace(
            since: min(parameters.since ?? 0, Int64(clamping: job.time)), until: job.time,
            revisions: job.revisions.isEmpty ? [job.revision] : job.revisions)
        place.position = start ?? place.position
        self.place = place

        let patients = Patients(job, parameters)
        var selection = ChangeSelection(
            types: types, filters: parameters.filters.mapValues { $0.joined().map(\.name) }
        ) { try Self.searches($0, patients, in: $1) }
        if !job.isSystemLevel { selection.linked = types.filter(RecordTypes.isLinked) }
        if job.listsPatients { selection.listed = { try patients.all(in: $0, isBefore: $1) ?? [] } }
        selection.followsWrites = job.followsWrites
        var replica: Partition = partition
        replica.snapshot = PartitionSnapshot()
        var reader = ChangeReader(selection, in: replica, base: job.base)
        reader.isNet = true
        self.reader = reader
        name = "\(job.id) \(job.followsWrites) \(types)"
        self.place.relinked = partition.caches.spans[name]
    }

    private static func searches(
        _ question: ChangeSelection.Question, _ patients: Patients, in view: SearchView
    ) throws -> [Search] {
        let type: String = question.type
        var searches: [Search] = [Search(view, types: [type])]
        if !question.isErased {
            // A custom parameter may be newer than the state.
            searches = try patients.parameters.searches(
                of: type, in: view, skipsUnknown: question.isBefore)
        }
        let ids: Set<String>? =
            try question.records?.ids ?? patients.all(in: view, isBefore: question.isBefore)
        guard !patients.job.isSystemLevel, ids != nil || !question.isErased else { return searches }
        let member: Criterion? =
            if question.isErased, RecordTypes.shared.contains(type) {
                // The links to it may be gone too.
                view.patientRecords.criterion(ownOrUnfiledOf: ids)
            } else if !question.isErased, RecordTypes.isLinked(type), let known = question.records {
                .keys(known.linked)
            } else {
                view.patientRecords.criterion(.whole, ids, of: type)
            }
        for index in searches.indices { searches[index].restrict { _ in member } }
        return searches
    }

    /// Throws now what a download would: the past is gone or erased, or too much has changed.
    mutating func check() async throws {
        guard let after = place.after else { return }
        place.relinked = try await Self.advising { [reader, place] in
            try await reader.relinked(between: place.before, and: after)
        }
        try await Self.advising { [reader, place] in try await reader.checkErasures(from: place) }
    }

    /// The next changes. There may be none although it has not finished.
    mutating func read() async throws -> [ChangeReader.Change] {
        let limit: Int = reader.partition.db.limits.exportChunkWorkMax / SearchLimits.resourceWork
        let page: ChangeReader.Page = try await Self.advising { [reader, place] in
            try await reader.read(from: place, limit: max(1, limit))
        }
        (place, isFinished) = (page.next, page.isAtEnd)
        reader.partition.caches.spans[name] = place.relinked
        return page.changes
    }

    /// The file that has the change. A table's own file has its removals, if they are wanted.
    func file(of change: ChangeReader.Change) -> String? {
        let type: String = ResourceKey(change.key)?.type ?? ""
        guard change.resource == nil else { return type }
        return job.listsRemovals ? type : job.feedsViews ? nil : ExportSelection.deletions
    }

    /// A removal is a transaction Bundle (Bulk Data Access 2.0, "Response - Complete Status").
    func lines(of changes: [ChangeReader.Change], in file: String, note: ExportChunk.Note) -> Bytes
    {
        var bytes: Bytes = []
        for change in changes where self.file(of: change) == file {
            let request: JSONValue = [
                "method": "DELETE", "url": .string(String(decoding: change.key, as: UTF8.self)),
            ]
            let whole: JSONValue? = change.resource?.rendered
            note(change.key, whole?.object ?? change.tree)
            let line: JSONValue =
                whole.map { parameters.subset($0, of: file) }
                ?? [
                    "resourceType": "Bundle", "type": "transaction",
                    "entry": [["request": request]],
                ]
            line.write(into: &bytes)
            bytes.append(UInt8(ascii: "\n"))
        }
        return bytes
    }

    /// An increment that cannot be computed gets 410, on which a client starts again.
    private static func advising<Value>(_ body: () async throws -> Value) async throws -> Value {
        do { return try await body() } catch {
            let cause = FHIRFailure(wrapping: error)
            guard cause.kind == .noLongerKept || cause.code == .tooCostly else { throw cause }
            let text: String =
                switch cause.code {
                case .tooCostly: "too much has changed since that time to compare the two states"
                case .deleted:
                    "a resource has been erased since, and too little is left of it to tell what must be removed"
                default: "the changes since that time are no longer retained"
                }
            throw ExportJob.lostPast(text, cause.code)
        }
    }
}

/// The links of a partition's latest increments. Without it, each chunk for another member would find them again.
final class SpanCache: Sendable {
    /// Beyond these, the oldest are dropped.
    private static let countMax: Int = 32
    private static let keysMax: Int = 400_000

    private let entries = Mutex<[(name: String, span: ChangePlace.Relinked)]>([])

    subscript(name: String) -> ChangePlace.Relinked? {
        get { entries.withLock { $0.first { $0.name == name }?.span } }
        set {
            entries.withLock { all in
                all.removeAll { $0.name == name }
                while all.count >= Self.countMax
                    || all.reduce(0, { $0 + $1.span.keyCount }) > Self.keysMax
                {
                    all.removeFirst()
                }
                if let newValue { all.append((name, newValue)) }
            }
        }
    }
}
