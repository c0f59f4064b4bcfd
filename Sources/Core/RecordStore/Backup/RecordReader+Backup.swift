import Primitives
import RecordModel

/// The changes of a range of revisions, as `VersionRow`s in the order in which they were made.
package struct ChangeExport: Sendable {
    /// Whole rows, about 1 MiB in each element.
    package var chunks: [Bytes] = []
    package var count: UInt64 = 0
    package var digest = LogicalDigest()
    /// The last revision that is included. No revision is included in part.
    package var through: Revision
    /// If the export ends before the reader's revision, when the first change left out was applied.
    package var nextTimestamp: HybridTimestamp?
    /// The leases that the puts name.
    package var leases: Set<LeaseID> = []
}

extension RecordReader {
    package var restorePoint: RestoreCommand.Point {
        let point = RestoreCommand.Point(
            revision: revision, compactRevision: compactRevision, historyFloor: statedHistoryFloor,
            skippedRevisions: skippedRevisions)
        return cut.map { point.lowered(to: $0.lastRevision, in: keyspace) } ?? point
    }

    /// For a recovery point at a `SettledMoment`. The caller checks that the history floor has not passed it.
    package func exporting(at time: UInt64) throws(RecordReadFailure) -> RecordReader {
        var reader = latest
        let cut = try reader.cut(at: time)
        (reader.cut, reader.moment) = (cut, time)
        return reader
    }

    /// The revision at which the keyspace resumed after its own last restore. Gaps that a mirror has copied do not count.
    package var restoreMark: Revision {
        restoreProgress.phase == .none ? .none : skippedRevisions.end
    }

    /// Whether the records have come through a restore, here or at a mirror's source. The gap before the first write of
    /// a re-created keyspace is no sign of one.
    package var hasRestoredRecords: Bool {
        restoreMark > .none || skippedRevisions.gaps.contains { $0.point > .initial }
    }

    /// - Parameter leases: the leases to include; nil for all of them.
    package func metadata(leases: [Lease]? = nil) throws(RecordReadFailure) -> KeyspaceMetadata {
        let status = try retentionStatus()
        let limit = KeyspaceMetadata.leasesMax
        let leases =
            if let leases { leases } else { try self.leases(from: LeaseID(.min), limit: limit + 1) }
        guard leases.count <= limit else {
            throw .mismatch("keyspace \(keyspace) has more than \(limit) leases, a backup's limit")
        }
        var metadata = KeyspaceMetadata(
            retention: status.retention == .initial(of: keyspace) ? nil : status.retention,
            holds: status.holds.filter { !$0.isInternal }, leases: leases)
        metadata.merge = try reading { () throws(RecordStoreError) in try uncheckedShard.lastMerge()
        }
        return metadata
    }

    /// Whether a key has been expunged after a recent revision. It reads every change since.
    package func hasExpunge(after past: Revision) throws(RecordReadFailure) -> Bool {
        try read { shard throws(RecordStoreError) in
            let cursor = try shard.tables.cursor(layout.revisions(after: past))
            while let row = cursor.key {
                if try StoredChange(decoding: cursor.value, under: row).isExpunge { return true }
                try cursor.advance()
            }
            return false
        }
    }

    /// Refused if history after `after` has been erased.
    ///
    /// - Parameter bytesTarget: the export ends with the revision in which it reaches this size.
    package func exportChanges(
        after: Revision, through last: Revision? = nil, bytesTarget: Int = .max
    ) throws(RecordReadFailure) -> ChangeExport {
        try check(max(after, last ?? after))
        try check(after)
        var export = ChangeExport(through: last ?? revision)
        var read = ChangeRead(from: .first(of: after.next), range: .everything, parts: .everything)
        var (bytes, current) = (0, after)
        while read.from.revision <= export.through {
            let page = try changes(read)
            var rows = ByteWriter()
            for change in page.changes {
                if change.modRevision > current {
                    if bytes + rows.count >= bytesTarget { export.through = current }
                    guard change.modRevision <= export.through else {
                        export.nextTimestamp = change.appliedAt
                        break
                    }
                    current = change.modRevision
                }
                VersionRow.encode(change, into: &rows)
                if case .put(let record) = change.kind, record.lease != 0 {
                    export.leases.insert(LeaseID(record.lease))
                }
            }
            bytes += rows.count
            export.count += export.digest.add(rows: rows.bytes[...])
            if rows.count > 0 { export.chunks.append(rows.bytes) }
            read.from = page.next
        }
        return export
    }
}

extension RestoreCommand.Point {
    /// Versions that were replaced or deleted up to this revision may be gone.
    package func floor(in keyspace: KeyspaceID) -> Revision {
        historyFloor ?? (keyspace.retainsAllVersions ? .none : compactRevision)
    }

    /// The point without its revisions after `last`, as far as its floor and its last restore allow.
    package func lowered(to last: Revision, in keyspace: KeyspaceID) -> Self {
        var (point, floor) = (self, floor(in: keyspace))
        point.revision = min(revision, max(last, floor, skippedRevisions.end, .initial))
        (point.compactRevision, point.historyFloor) = (min(compactRevision, point.revision), nil)
        if point.floor(in: keyspace) != floor { point.historyFloor = floor }
        return point
    }
}
