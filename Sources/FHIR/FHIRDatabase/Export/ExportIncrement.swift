import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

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
        func named(in view: SearchView, isBefore: Bool) throws -> Set<String>? {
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
    private var place: ChangePlace
    private(set) var isFinished = false

    var position: VersionPosition? { isFinished ? nil : place.position }

    /// - Parameter start: a `position` of an earlier one for the same types.
    init(
        _ job: ExportJob, types: [String], in partition: Partition, from start: VersionPosition?
    ) async throws {
        let parameters = try ExportParameters(
            job.items, isSystemLevel: job.isSystemLevel, zone: partition.db.settings.zone)
        (self.job, self.parameters) = (job, parameters)
        var place = ChangePlace(
            since: min(parameters.since ?? 0, Int64(clamping: job.time)), until: job.time,
            revisions: job.revisions.isEmpty ? [job.revision] : job.revisions)
        place.position = start ?? place.position
        self.place = place

        let patients = Patients(job, parameters)
        var selection = ChangeSelection(types: types) { try Self.searches($0, patients, in: $1) }
        if !job.isSystemLevel, !job.isCoarse {
            selection.comparesAll = types.filter(RecordTypes.isLinked)
        }
        selection.namesErased = job.listsPatients ? RecordTypes.shared : Set(types)
        selection.listed = parameters.patients
        var replica: Partition = partition
        replica.snapshot = PartitionSnapshot()
        if job.group != nil {
            let plain = ChangeReader(selection, in: replica, base: job.base)
            for (state, isBefore) in [(place.before, true), (place.after, false)] {
                let named: Set<String>? = try await Self.advising {
                    try await plain.judge(at: state) {
                        try patients.named(in: $0.view, isBefore: isBefore)
                    }
                }
                selection.patients.formSymmetricDifference(named ?? [])
                selection.listed = (selection.listed ?? []).union(named ?? [])
            }
        }
        var reader = ChangeReader(selection, in: replica, base: job.base)
        reader.isNet = true
        self.reader = reader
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
        let ids: Set<String>? = try patients.all(in: view, isBefore: question.isBefore)
        guard !patients.job.isSystemLevel, ids != nil || !question.isErased else { return searches }
        // The links to an erased resource may be gone too, and those of a coarse export are not followed.
        let takesUnfiled: Bool =
            question.isErased && RecordTypes.shared.contains(type)
            || patients.job.sendsWhole(type)
        let member: Criterion? =
            takesUnfiled
            ? view.patientRecords.criterion(ownOrUnfiledOf: ids)
            : view.patientRecords.criterion(.whole, ids, of: type)
        for index in searches.indices { searches[index].restrict { _ in member } }
        return searches
    }

    /// Throws now what the second part of a download would: the past of the links is gone, or too much has changed.
    mutating func check() async throws {
        guard let after = place.after else { return }
        place.relinked = try await Self.advising { [reader, place] in
            try await reader.relinked(between: place.before, and: after)
        }
    }

    /// The next changes. There may be none although it has not finished.
    mutating func read() async throws -> [ChangeReader.Change] {
        let limit: Int = reader.partition.db.limits.exportChunkWorkMax / SearchLimits.resourceWork
        let page: ChangeReader.Page = try await Self.advising { [reader, place] in
            try await reader.read(from: place, limit: max(1, limit))
        }
        (place, isFinished) = (page.next, page.isAtEnd)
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
            throw ExportJob.lostPast(
                cause.code == .tooCostly
                    ? "too much has changed since that time to compare the two states"
                    : "the changes since that time are no longer retained", cause.code)
        }
    }
}
