import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The bulk exports of a base.
package struct Exports: Sendable {
    static let chunkBytesMax = 1 << 20

    package let db: Database

    package init(_ db: Database) { self.db = db }

    /// Stores a copy of a new job in each partition.
    ///
    /// - Parameter request: the kick-off URL.
    /// - Returns: also a warning for the client.
    package func start(
        request: String, base: String, isSystemLevel: Bool, group: String?, items: [QueryItem],
        views: JSONValue? = nil, listsRemovals: Bool = false
    ) async throws -> (id: String, warning: String?) {
        let parameters = try ExportParameters(
            items, isSystemLevel: isSystemLevel, zone: db.settings.zone)
        let listed = parameters.patients
        var rest = items
        _ = try db.access.searchableTypes(try Searcher.takeTypes(from: &rest))
        guard !listsRemovals || db.clusterLevel >= .six else {
            throw FHIRFailure(.invalidRequest, .notSupported, "removals needs cluster level 6")
        }
        try await db.refuseUndoneTimes(in: items)
        let (id, all) = (randomResourceID(), db.layout.all)
        let (revisions, time) = try await cut(for: id)
        var job = ExportJob(
            id: id, request: request, base: base, isSystemLevel: isSystemLevel, group: group,
            items: items,
            revision: revisions[0], time: time,
            owner: db.access.grant.isUnrestricted ? nil : db.access.owner)
        if db.readsAtMoments { (job.revisions, job.isAtMoment) = (revisions, true) }
        job.usesPeriods = group != nil
        job.listsRemovals = listsRemovals
        var members: GroupMembers?
        if listed != nil || group != nil {
            (members, job.linked) = try await db.withView(base: base) { view in
                let members = try db.members(ofGroup: group, at: Int64(clamping: time), in: view)
                let named = listed ?? members?.patients ?? []
                return try (
                    members, view.patientRecords.linked(to: named).subtracting(named).sorted()
                )
            }
        }
        do {
            // An increment's work grows with the records, as a download's does, and has limits of its own.
            let context = FHIRContext { if parameters.since != nil { $0.hasWorkLimit = false } }
            let stored: StartExportCall.Reply = try await context.run {
                do throws(FHIRFailure) { return try await store(job, views: views) } catch {
                    guard error.kind == .noLongerKept, error.code == .tooCostly, !isSystemLevel,
                        !job.listsPatients, parameters.types.contains(where: RecordTypes.isLinked)
                    else { throw error }
                    job.followsWrites = true
                    return try await store(job, views: views)
                }
            }
            let warnings: [String] = [
                stored.warning,
                listed == nil ? members?.warning : nil,
                db.policy?.exportWarning(files: stored.files),
            ].compactMap(\.self)
            return (id, warnings.isEmpty ? nil : warnings.joined(separator: ". "))
        } catch {
            // A copy that cannot be deleted now expires.
            if all.count > 1 { _ = try? await cancel(id) }
            throw error
        }
    }

    /// The first partition gets its copy last, with the files of all.
    private func store(_ draft: ExportJob, views: JSONValue?) async throws(FHIRFailure)
        -> StartExportCall.Reply
    {
        let others = try await db.call(
            StartExportCall(job: draft), inEach: db.layout.all.dropFirst()
        ).values
        var job: ExportJob = draft
        (job.files, job.views) = (Set(others.flatMap(\.files)).sorted(), views)
        var first = try await db.call(StartExportCall(job: job), in: PartitionLayout.first)
        first.warning = first.warning ?? others.compactMap(\.warning).first
        return first
    }

    /// The revision of each partition, and a time since which a later export misses nothing.
    private func cut(for id: String) async throws -> ([Revision], time: UInt64) {
        // This entry changes nothing. Its timestamp separates the writes that the export contains
        // from all later ones, whatever the clock of this node says.
        let barrier = TxnRequest(success: [ExportStore.deletion(ExportJob.keyPrefix + id.utf8)])
        let applied: AppliedTxn = try await db.execute(barrier)
        let now: UInt64 = applied.timestamp.microseconds
        guard db.readsAtMoments else { return ([applied.revision], now) }
        let calls = Dictionary(
            uniqueKeysWithValues: db.layout.all.map { ($0, LookupCall(lookups: [])) })
        let (replies, snapshot) = try await db.atOneMoment(
            needsAll: true, reading: .everything, notBefore: now, endsMillisecond: true
        ) { snapshot in
            let replies = try await db.call(calls, at: snapshot)
            return (replies, snapshot)
        }
        return (
            replies.sorted { $0.key < $1.key }.map(\.value.revision),
            snapshot.moments?[PartitionLayout.first] ?? now
        )
    }

    /// A job and when it expires. Another caller's job is unknown.
    package func job(_ id: String, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        let reply = try await db.call(
            ExportJobCall(id: id, needsHistory: needsHistory), in: PartitionLayout.first)
        return (reply.job, UInt64(reply.expiry))
    }

    package func open(_ file: String, of job: ExportJob, after checkpoint: String?) throws
        -> ExportFile
    {
        try ExportFile(file, of: job, after: checkpoint, db)
    }

    /// - Returns: a warning for the client.
    package func cancel(_ id: String) async throws(FHIRFailure) -> String? {
        // The first partition comes last, so that the client can try again.
        let others = try await db.call(CancelExportCall(id: id), inEach: db.layout.all.dropFirst())
        return try await db.call(CancelExportCall(id: id), in: PartitionLayout.first)
            ?? others.values.compactMap(\.self).first
    }
}
