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

    /// Stores a copy of a new job in each partition. The first gets its copy last, with the files of all.
    ///
    /// - Parameter request: the kick-off URL.
    /// - Returns: also a warning for the client.
    package func start(
        request: String, base: String, isSystemLevel: Bool, group: String?, items: [QueryItem],
        views: JSONValue? = nil
    ) async throws -> (id: String, warning: String?) {
        let parameters = try ExportParameters(
            items, isSystemLevel: isSystemLevel, zone: db.settings.zone)
        let listed = parameters.patients
        var rest = items
        _ = try db.access.searchableTypes(try Searcher.takeTypes(from: &rest))
        try await db.refuseUndoneTimes(in: items)
        let (id, all) = (randomResourceID(), db.layout.all)
        let (revisions, time, isAtMoment) = try await cut(for: id)
        var job = ExportJob(
            id: id, request: request, base: base, isSystemLevel: isSystemLevel, group: group,
            items: items,
            revision: revisions[0], time: time,
            owner: db.access.grant.isUnrestricted ? nil : db.access.owner)
        db.router.addCut(revisions, isAtMoment: isAtMoment, to: &job)
        job.usesPeriods = group != nil && db.clusterLevel >= .four
        let members = try await currentMembers(for: &job, listed: listed)
        var merged: String?
        if db.clusterLevel >= .four, listed != nil || group != nil {
            (job.linked, merged) = try await db.withView(base: base) { view in
                let named = listed ?? members?.patients ?? []
                return try (
                    view.patientRecords.linked(to: named).subtracting(named).sorted(),
                    parameters.since.flatMap {
                        try view.patientRecords.mergeWarning(for: named, since: $0)
                    }
                )
            }
        }
        do {
            let others = try await db.call(StartExportCall(job: job), inEach: all.dropFirst())
                .values
            job.files = Set(others.flatMap(\.files)).sorted()
            job.views = views
            let first = try await db.call(StartExportCall(job: job), in: PartitionLayout.first)
            let warnings: [String] = [
                first.warning ?? others.compactMap(\.warning).first, merged,
                listed == nil ? members?.warning : nil,
                db.policy?.exportWarning(files: first.files),
            ].compactMap(\.self)
            return (id, warnings.isEmpty ? nil : warnings.joined(separator: ". "))
        } catch {
            // A copy that cannot be deleted now expires.
            if all.count > 1 { _ = try? await cancel(id) }
            throw error
        }
    }

    /// Members of release 0.3.0 disregard periods, so below cluster level 4 the job gets parameters with the same effect.
    private func currentMembers(for job: inout ExportJob, listed: Set<String>?) async throws
        -> GroupMembers?
    {
        guard job.group != nil else { return nil }
        let found: (members: GroupMembers?, items: [QueryItem]) = try await db.withView(
            base: job.base
        ) { [job] view in
            var members = try db.members(
                ofGroup: job.group, at: Int64(clamping: job.time), in: view)
            guard !job.usesPeriods, let current = members?.patients,
                try db.members(ofGroup: job.group, at: nil, in: view)?.patients != current
            else { return (members, job.items) }
            try ExportSelection.check(listed, areAmong: current)
            guard listed == nil else { return (members, job.items) }
            // The parameter takes only stored Patients.
            let keys = current.sorted().map { KeptResource.key("Patient", $0) }
            try view.prefetch(keys)
            let stored = try view.unscreened { try keys.filter { try view.resource($0) != nil } }
            if stored.count < keys.count {
                let gap =
                    "Below cluster level 4, this result leaves out the members that have no Patient here that you may read"
                let both: String = members?.warning.map { "\($0). \(gap)" } ?? gap
                members?.warning = both
            }
            let nobody =
                job.items.filter { $0.name != "_since" } + [
                    QueryItem(name: "_since", value: "9000-01-01T00:00:00Z")
                ]
            let named = stored.map {
                QueryItem(name: "patient", value: String(decoding: $0, as: UTF8.self))
            }
            return (members, named.isEmpty ? nobody : job.items + named)
        }
        job.items = found.items
        return found.members
    }

    /// The revision of each partition, and a time since which a later export misses nothing.
    private func cut(for id: String) async throws -> ([Revision], time: UInt64, isAtMoment: Bool) {
        // This entry changes nothing. Its timestamp separates the writes that the export contains
        // from all later ones, whatever the clock of this node says.
        let barrier = TxnRequest(success: [ExportStore.deletion(ExportJob.keyPrefix + id.utf8)])
        guard db.readsAtMoments else {
            let cuts = try await db.call(WriteCall(txn: barrier), inEach: db.layout.all).sorted {
                $0.key < $1.key
            }.map(\.value)
            return (cuts.map(\.revision), cuts.map(\.timestamp.microseconds).min() ?? 0, false)
        }
        let now = try await db.execute(barrier).timestamp.microseconds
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
            snapshot.moments?[PartitionLayout.first] ?? now, true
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

    package func open(_ file: String, of job: ExportJob, after checkpoint: String?) async throws
        -> any ExportFile
    {
        try await db.router.open(file, of: job, after: checkpoint, in: db)
    }

    /// - Returns: a warning for the client.
    package func cancel(_ id: String) async throws(FHIRFailure) -> String? {
        // The first partition comes last, so that the client can try again.
        let others = try await db.call(CancelExportCall(id: id), inEach: db.layout.all.dropFirst())
        return try await db.call(CancelExportCall(id: id), in: PartitionLayout.first)
            ?? others.values.compactMap(\.self).first
    }
}
