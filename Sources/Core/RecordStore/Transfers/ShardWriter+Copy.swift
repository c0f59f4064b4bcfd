import Primitives
import RecordModel

/// Stores a source's versions with their own revisions, timestamps and actors.
extension ShardWriter {
    /// - Parameter first: nil for a first copy in key order. Otherwise the rows are changes from this revision on, and
    ///   need a point.
    /// - Returns: when the newest of them was applied at the source.
    @discardableResult
    func copy(
        _ rows: Bytes, reaching point: RestoreCommand.Point?, from first: Revision?,
        at timestamp: HybridTimestamp
    )
        throws(RecordReadFailure) -> HybridTimestamp
    {
        let isFollowing: Bool = first != nil
        var newest = HybridTimestamp.zero
        if let point {
            if let fault = point.fault { throw .transfer(fault) }
            guard point.revision >= max(state.revision, point.skippedRevisions.end) else {
                throw .transfer("revision \(point.revision) is before the target's")
            }
        } else if isFollowing {
            throw .transfer("changes must state the revision that they reach")
        }
        var reader = ByteReader(rows)
        var lowest: Revision = max(first ?? .none, Revision.initial.next)
        // The next free sub-revision of each revision in which one has been renumbered.
        var free: [Revision: UInt32] = [:]
        while reader.remaining > 0 {
            var version: RecordVersion
            do throws(DecodingFailure) { version = try VersionRow.decode(from: &reader) } catch {
                throw .transfer("a row cannot be decoded: \(error)")
            }
            let (key, revision) = (version.key, version.modRevision)
            guard lowest <= revision, revision <= point?.revision ?? RestoreLimits.revisionMax
            else {
                throw .transfer("revision \(revision) is out of order")
            }
            if isFollowing { lowest = revision }
            if version.isExpunge {
                let count = try eraseVersions(of: key, at: timestamp)
                if count > 0 { auditEvents.append(.expunged(revision: revision, versions: count)) }
                if count > 0 || isFollowing { needsPurge = true }
                if isFollowing { expunged[key] = revision }
            }
            let previous = try reading { () throws(RecordStoreError) in try shard.newest(key) }
            if let fault = Self.fault(
                in: version, after: previous?.record, isFollowing: isFollowing)
            {
                throw .transfer("revision \(revision): \(fault)")
            }
            version.subRevision = try subRevision(for: version, &free)
            try store(version, over: previous)
            newest = max(newest, version.appliedAt)
        }
        guard let point else { return newest }
        state.revision = point.revision
        state.compactRevision = max(state.compactRevision, point.compactRevision)
        // The target's own backups hold its history too.
        let holds =
            isFollowing ? try reading { () throws(RecordStoreError) in try shard.holds() } : []
        let held = holds.filter { !$0.hasEnded(at: timestamp) }.map(\.revision)
        state.historyFloor = max(state.historyFloor, held.reduce(point.historyFloor ?? .none, min))
        state.skippedRevisions = point.skippedRevisions
        return newest
    }

    private func store(_ version: RecordVersion, over previous: StoredRow?)
        throws(RecordReadFailure)
    {
        install(version, over: previous)
        let record = version.record
        let lease = record?.lease ?? 0
        moveKey(version.key, from: previous?.record.lease ?? 0, to: lease, names: lease != 0)
        try reading { () throws(RecordStoreError) in
            try updateDerivedIndex(
                version.key, new: record == nil ? nil : version.position, at: version.timestamp,
                over: previous)
        }
        state.newestTimestamp = max(state.newestTimestamp, version.appliedAt)
    }

    /// Two shards that merge have used the same revisions, and etcd does not tell sub-revisions. No row of a revision
    /// that can still arrive has been removed, so all replicas choose the same number.
    private func subRevision(for version: RecordVersion, _ free: inout [Revision: UInt32])
        throws(RecordReadFailure)
        -> UInt32
    {
        #if PlantedBugs
            if PlantedBug.active == .mergeKeepsSubRevisions { return version.subRevision }
        #endif
        let revision = version.modRevision
        let chosen = try reading { () throws(RecordStoreError) -> UInt32? in
            if let next = free[revision] { return next }
            guard try tables.value(for: layout.revisions(revision, version.subRevision)) != nil
            else { return nil }
            let rows = RawRange(
                lower: layout.revisions(revision, 0), upper: layout.revisions(revision.next, 0))
            let last = try TableFloor(tables, rows).last(
                atOrBelow: layout.revisions(revision, .max))
            guard let last else { throw .inconsistent("a row of table revisions has vanished") }
            return try layout.parse(revisions: last.key).subRevision + 1
        }
        guard chosen ?? version.subRevision < 1 << 31 else {
            throw .transfer("a sub-revision is too high")
        }
        guard let chosen else { return version.subRevision }
        free[revision] = chosen + 1
        return chosen
    }

    /// Finds a version that was lost or repeated on the way.
    private static func fault(in version: RecordVersion, after previous: Record?, isFollowing: Bool)
        -> String?
    {
        guard !version.key.isEmpty else { return "the key is empty" }
        guard
            max(version.timestamp, version.appliedAt).microseconds <= RestoreLimits.microsecondsMax
        else {
            return "the timestamp is too late"
        }
        guard previous?.modRevision ?? .none <= version.modRevision else {
            return "the key has a later version"
        }
        guard case .put(let record) = version.kind else {
            return previous != nil || version.isExpunge
                ? nil : "the deleted key does not exist"
        }
        guard record.version <= RestoreLimits.versionMax else {
            return "the version number is too high"
        }
        if let previous {
            let follows =
                record.version == previous.version + 1
                && record.createRevision == previous.createRevision
            return follows ? nil : "version \(record.version) follows version \(previous.version)"
        }
        // A copy begins with the oldest version that the source still has.
        return record.version == 1 || !isFollowing
            ? nil : "version \(record.version) is of a key that does not exist"
    }
}
