import Primitives
import RecordModel

/// What an archive may state. Each leaves room for more changes than a keyspace can live to see, so
/// that counting on from a restored row cannot overflow.
enum RestoreLimits {
    static let revisionMax = Revision(1 << 62)
    static let versionMax: Int64 = 1 << 62
    /// The end of the year 9999 in microseconds since 1970.
    static let microsecondsMax: UInt64 = 253_402_300_799_999_999
}

/// A restore, step by step: begin, rows, finish, activate. Until the last the shard neither serves
/// nor writes, so that an interrupted restore is never taken for a whole one.
extension ShardWriter {
    /// Bytes of a restore's name.
    static let restoreIDBytesMax = 256

    func restoreBegin(
        _ restoreID: String, _ revision: Revision, _ compactRevision: Revision,
        _ historyFloor: Revision?, keepsLeases: Bool = false
    ) throws(RecordReadFailure) -> RestoreProgress {
        let startsOver = state.refusal != nil
        guard startsOver || (state.revision == .initial && state.restore == nil) else {
            throw .refused(.notEmpty(revision: state.revision))
        }
        guard !restoreID.isEmpty, restoreID.utf8.count <= Self.restoreIDBytesMax else {
            throw .mismatch("a restore ID must have 1 to \(Self.restoreIDBytesMax) bytes")
        }
        let point = RestoreCommand.Point(
            revision: revision, compactRevision: compactRevision, historyFloor: historyFloor)
        if let fault = point.fault { throw .mismatch(fault) }
        try wipeRecords(keepsLeases: keepsLeases)
        var restore = RestoreState(restoreID, to: point)
        // A standby's follower keeps its position while it loads a group again.
        if let earlier = state.restore?.progress, earlier.restoreID == restoreID {
            restore.progress.cursor = earlier.cursor
        }
        state.restore = restore
        note(Effect.restoreBegin, revision.rawValue, compactRevision.rawValue)
        if let historyFloor { note(Effect.historyFloor, historyFloor.rawValue) }
        return restore.progress
    }

    /// A shard at its first revision may hold leases, without keys, and sessions.
    var leaseRanges: [RawRange] { [layout.leasesRange, layout.sessionsRange] }

    /// Cannot be rolled back: the command must not be refused afterwards.
    func wipeRecords(keepsLeases: Bool) throws(RecordReadFailure) {
        guard state.transactionStatus.isSettled else {
            throw .refused(.notEmpty(revision: state.revision))
        }
        // What the operator has set before stays: it is about the keyspace, not about its records.
        let kept = try storedRows(
            in: [layout.policyRange, layout.holdsRange] + (keepsLeases ? leaseRanges : []))
        pending.wipe(layout.dataRanges)
        for (row, value) in kept { pending.put(row, value) }
        try reading { () throws(RecordStoreError) in try endSnapshots() }
        if !keepsLeases { leaseChanges.append(.cleared) }
        state.revision = .initial
        state.floors = .init()
        state.skippedRevisions = .none
    }

    func storedRows(in ranges: [RawRange]) throws(RecordReadFailure) -> [(Bytes, Bytes)] {
        try reading { () throws(RecordStoreError) in
            var rows: [(Bytes, Bytes)] = []
            for range in ranges {
                let cursor = try tables.cursor(range)
                while let row = cursor.key {
                    rows.append((row, cursor.value))
                    try cursor.advance()
                }
            }
            return rows
        }
    }

    func restoreRows(
        _ restoreID: String, _ sequence: UInt64, _ rows: Bytes
    ) throws(RecordReadFailure) -> RestoreProgress {
        var restore = try restoreThroughLog(restoreID)
        // Taken before: the answer got lost, or the sender sent it twice.
        if sequence < restore.progress.nextSequence { return restore.progress }
        guard restore.progress.phase == .loading else {
            throw .mismatch("rows arrived after the restore was finished")
        }
        guard sequence == restore.progress.nextSequence else {
            throw .mismatch(
                "received sequence \(sequence), expected \(restore.progress.nextSequence)")
        }
        var reader = ByteReader(rows)
        while reader.remaining > 0 {
            let row: RecordVersion
            do {
                row = try VersionRow.decode(from: &reader)
            } catch {
                throw .mismatch("row \(restore.progress.rowCount) of the archive: \(error)")
            }
            if let fault = restore.fault(in: row, skipped: state.skippedRevisions) {
                throw .mismatch("row \(restore.progress.rowCount) of the archive: \(fault)")
            }
            let isSameKey = restore.last?.key == row.key
            let previous = try reading { () throws(RecordStoreError) in
                isSameKey ? try shard.newest(row.key) : nil
            }
            if layout.startsClosed { try prepareWithoutScan(row, over: previous) }
            install(row, over: previous)
            restore.take(row)
        }
        restore.progress.digest.add(rows: rows[...])
        restore.progress.nextSequence += 1
        state.restore = restore
        note(Effect.restoreRows, Int64(bitPattern: sequence))
        return restore.progress
    }

    /// Apply serves the other keyspaces of a running cluster too, so neither the finish nor the activation may read the
    /// whole shard. This does their work for one row.
    private func prepareWithoutScan(_ row: RecordVersion, over previous: StoredRow?)
        throws(RecordReadFailure)
    {
        let change = layout.change(row, over: nil).row
        guard try reading({ () throws(RecordStoreError) in try tables.value(for: change) }) == nil
        else {
            throw .mismatch("two rows share revision \(row.modRevision).\(row.subRevision)")
        }
        if let lease = previous?.record.lease, lease != 0 {
            pending.delete(layout.leaseKey(LeaseID(lease), row.key))
        }
        if let lease = row.record?.lease, lease != 0 {
            pending.put(layout.leaseKey(LeaseID(lease), row.key), StoredLeaseKey.value)
        }
    }

    func restoreFinish(
        _ restoreID: String, _ rowCount: UInt64, _ digest: LogicalDigest
    ) throws(RecordReadFailure) -> RestoreProgress {
        var restore = try restoreThroughLog(restoreID)
        let progress = restore.progress
        guard progress.rowCount == rowCount else {
            throw .mismatch(
                "\(progress.rowCount) rows were received, but the archive has \(rowCount)")
        }
        guard progress.digest == digest else {
            throw .mismatch(
                "the digest of the received rows is \(progress.digest), expected \(digest)")
        }
        if progress.phase != .loading { return progress }
        if !layout.startsClosed { try checkStored(rowCount, digest) }
        state.finish(&restore)
        note(Effect.restoreFinish, restore.revision.rawValue)
        return restore.progress
    }

    private func checkStored(_ rowCount: UInt64, _ digest: LogicalDigest) throws(RecordReadFailure)
    {
        let stored = try reading { () throws(RecordStoreError) in try tallyStored() }
        guard stored.rows == rowCount, stored.digest == digest else {
            throw .mismatch(
                "\(stored.rows) rows with digest \(stored.digest) are stored, not \(rowCount) "
                    + "with \(digest)")
        }
        // Two rows with one place in the order of changes overwrote each other there.
        guard stored.changes == rowCount else {
            throw .mismatch("\(rowCount) rows share \(stored.changes) revisions")
        }
    }

    func restoreActivate(
        _ restoreID: String, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> RestoreProgress {
        var restore = try restore(restoreID)
        switch restore.progress.phase {
        case .active: return restore.progress
        case .verified: break
        case .loading, .none:
            throw .mismatch("the restore cannot be activated before it is finished")
        }
        // Stamps of later entries are above this one's, so that one check orders all of them after
        // what was restored.
        guard timestamp > restore.newestTimestamp else {
            throw .mismatch(
                "this step's timestamp \(timestamp) must be later than that of the newest "
                    + "restored row, \(restore.newestTimestamp); check the members' clocks")
        }
        restore.progress.phase = .active
        state.restore = restore
        note(Effect.restoreActivate)
        return restore.progress
    }

    private func restoreThroughLog(_ restoreID: String) throws(RecordReadFailure) -> RestoreState {
        let restore = try restore(restoreID)
        guard restore.progress.stagingAttempt == nil else {
            throw .mismatch("the rows of this restore are being ingested")
        }
        return restore
    }

    func restore(_ restoreID: String) throws(RecordReadFailure) -> RestoreState {
        guard let restore = state.restore else { throw .mismatch("no restore is in progress") }
        guard restore.progress.restoreID == restoreID else {
            throw .mismatch("a different restore is in progress")
        }
        return restore
    }

    /// Reads back every row that is stored.
    private func tallyStored() throws(RecordStoreError) -> (
        rows: UInt64, digest: LogicalDigest, changes: UInt64
    ) {
        var rows: UInt64 = 0
        var digest = LogicalDigest()
        let scan = try RowScan(layout, tables)
        // Several rows are hashed almost as fast as one.
        var batch = ByteWriter()
        while let row = try scan.next() {
            VersionRow.encode(key: row.key, fields: row.fields, into: &batch)
            guard batch.count >= 64 << 10 else { continue }
            rows += digest.add(rows: batch.bytes[...])
            batch = ByteWriter(reserving: 80 << 10)
        }
        rows += digest.add(rows: batch.bytes[...])
        var changes: UInt64 = 0
        let cursor = try tables.cursor(layout.revisionsRange)
        while cursor.key != nil {
            changes += 1
            try cursor.advance()
        }
        return (rows, digest, changes)
    }

    func note(_ effect: UInt64, _ values: Int64...) {
        state.digest.add(effect)
        for value in values { state.digest.add(UInt64(bitPattern: value)) }
    }
}

extension AppliedState {
    /// Marks a restore whose rows have been checked as verified, and moves to its recovery point.
    mutating func finish(_ verified: inout RestoreState) {
        verified.progress.phase = .verified
        restore = verified
        (revision, compactRevision) = (verified.revision, verified.compactRevision)
        historyFloor = verified.historyFloor ?? impliedHistoryFloor
        newestTimestamp = max(newestTimestamp, verified.newestTimestamp)
    }
}

extension RestoreState {
    /// A restore that has no rows yet.
    init(_ restoreID: String, to point: RestoreCommand.Point) {
        self.init(
            progress: RestoreProgress(
                phase: .loading, restoreID: restoreID, nextSequence: 0, rowCount: 0,
                digest: LogicalDigest()),
            revision: point.revision, compactRevision: point.compactRevision,
            historyFloor: point.historyFloor)
    }

    /// Why the row cannot follow the one taken last, nil where it can.
    func fault(in row: RecordVersion, skipped: SkippedRevisions) -> String? {
        boundsFault(in: row, skipped: skipped) ?? sequenceFault(in: row)
    }

    /// The faults that do not depend on other rows.
    func boundsFault(in row: RecordVersion, skipped: SkippedRevisions) -> String? {
        if row.key.isEmpty { return "the key is empty" }
        guard max(row.timestamp, row.appliedAt).microseconds <= RestoreLimits.microsecondsMax else {
            return "timestamp \(row.timestamp) is after the year 9999"
        }
        if case .put(let record) = row.kind, record.version > RestoreLimits.versionMax {
            return "version number \(record.version) is too high"
        }
        guard row.modRevision > .initial, row.modRevision <= revision else {
            return "revision \(row.modRevision) is not within 2...\(revision)"
        }
        guard skipped.resumption(after: row.modRevision) != nil else { return nil }
        return "revision \(row.modRevision) was skipped by an earlier restore"
    }

    private func sequenceFault(in row: RecordVersion) -> String? {
        var before: Position?
        if let last {
            if row.key == last.key {
                guard
                    (last.modRevision, last.subRevision) < (row.modRevision, row.subRevision)
                else { return "versions of the key are out of order at \(row.modRevision)" }
                guard last.timestamp <= row.timestamp else {
                    return
                        "revision \(row.modRevision) has an earlier timestamp than the previous version"
                }
                before = last
            } else if row.key.lexicographicallyPrecedes(last.key) {
                return "keys are out of order"
            }
        }
        let isLive = (before?.version ?? 0) > 0
        if row.isExpunge {
            return isLive
                ? "the expunge at \(row.modRevision) follows a version that it erased" : nil
        }
        guard case .put(let record) = row.kind else {
            return isLive ? nil : "revision \(row.modRevision) deletes a key that does not exist"
        }
        if let before, isLive {
            let follows =
                record.version == before.version + 1
                && record.createRevision == before.createRevision
            return follows ? nil : "version \(record.version) follows \(before.version)"
        }
        if record.version == 1, record.createRevision == record.modRevision { return nil }
        // What was before it has been compacted away, or left behind by a move into partitions.
        let mayLackPast =
            record.modRevision <= compactRevision || row.key.starts(with: "$subscription/".utf8)
        let isCompacted =
            before == nil && mayLackPast && record.version > 1
            && record.createRevision < record.modRevision
        return isCompacted
            ? nil
            : "version \(record.version), created at revision \(record.createRevision), cannot "
                + "be the key's first version at revision \(record.modRevision)"
    }

    /// The caller adds the row to the digest.
    mutating func take(_ row: RecordVersion) {
        last = Position(
            key: row.key, modRevision: row.modRevision, subRevision: row.subRevision,
            timestamp: row.timestamp, createRevision: row.record?.createRevision ?? .none,
            version: row.record?.version ?? 0)
        newestTimestamp = max(newestTimestamp, row.appliedAt)
        progress.rowCount += 1
    }
}

extension RecordReadFailure {
    static func mismatch(_ text: String) -> RecordReadFailure {
        .refused(.restoreMismatch(text))
    }
}
