import Primitives
import RecordModel

/// Erases one key's versions (docs/formats/record-tables.md, "Expunge").
///
/// Invariants:
/// 1. A key's expunge markers precede all its other versions, and an expunge keeps them.
/// 2. No row of `revisions` from the history floor on names an erased version.
/// 3. The result, the refusal and the digest do not depend on which hidden rows removal has deleted.
extension ShardWriter {
    /// A stored version counts one byte towards `CommandLimits.changeBytesMax` for this many of its own:
    /// it is only read, not held in memory.
    private static let bytesReadPerChangeByte = 16

    private struct Erased {
        var position: VersionPosition
        var isDeletion: Bool
        var lateRow: Bytes?
    }

    /// - Returns: the number of versions erased.
    func expunge(_ key: Bytes, at timestamp: HybridTimestamp) throws(RecordReadFailure) -> Int {
        if let refusal = state.refusal { throw .refused(refusal) }
        guard !key.isEmpty else { throw .refused(.emptyKey) }
        if layout.keyspace.isFHIR { try checkErasable() }
        if !state.transactions.prepared.isEmpty {
            let live = try reading { () throws(RecordStoreError) in try shard.newest(key) }
            try checkLocks(changing: lockedForm(of: key, nil, over: live?.record))
        }
        let count = try eraseVersions(of: key, at: timestamp)
        // Versions that retention has hidden do not count, and may still be in the files.
        needsPurge = true
        guard count > 0 else { return 0 }

        // Also for a key that was already deleted: a watcher or the archive may have its put and not yet
        // its deletion.
        advanceRevision()
        install(
            RecordVersion(
                key: key, modRevision: state.revision, subRevision: 0, timestamp: timestamp,
                kind: .deletion, actor: actor, isExpunge: true),
            over: nil)
        note(Effect.expunge, Int64(count))
        expunged[key] = state.revision
        if actor != retentionActor {
            auditEvents.append(.expunged(revision: state.revision, versions: count))
        }
        return count
    }

    /// Writes no marker.
    func eraseVersions(of key: Bytes, at timestamp: HybridTimestamp) throws(RecordReadFailure)
        -> Int
    {
        let (live, found) = try reading { () throws(RecordStoreError) in
            (try shard.newest(key), try supersededVersions(of: key))
        }
        guard var versions = found else { throw changeTooLarge }
        for version in versions {
            pending.delete(
                layout.history(key, version.position.revision, version.position.subRevision))
        }
        if let live {
            try erase(live, at: timestamp)
            versions.append(
                Erased(
                    position: live.position, isDeletion: false,
                    lateRow: layout.late(live.version)?.row))
        }
        try reading { () throws(RecordStoreError) in try erasePostings(of: key) }
        for version in versions {
            pending.delete(
                layout.revisions(version.position.revision, version.position.subRevision))
            if let row = version.lateRow { pending.delete(row) }
        }
        return readableCount(of: versions)
    }

    /// The key's rows of `history` other than markers, oldest first; nil if they exceed the command's limit.
    ///
    /// Rows below the history floor that still await removal are included, since they would become visible
    /// without their successors. They differ between replicas, so they do not count towards the limit.
    private func supersededVersions(of key: Bytes) throws(RecordStoreError) -> [Erased]? {
        var versions: [Erased] = []
        var bytesLeft = limits.changeBytesMax
        let cursor = try tables.cursor(layout.history(of: key))
        while let row = cursor.key {
            let (_, revision, subRevision) = try layout.parse(history: row)
            let fields = try StoredVersion.fields(of: cursor.value, key: key, in: .history)
            let lateRow = try layout.lateRow(of: key, fields: fields)
            try cursor.advance()
            if RecordVersion.isExpunge(fields: fields) { continue }
            if revision >= state.historyFloor {
                bytesLeft -=
                    Self.changeBytes(key, nil, nil) + fields.count / Self.bytesReadPerChangeByte
                guard bytesLeft >= 0 else { return nil }
            }
            versions.append(
                Erased(
                    position: VersionPosition(revision: revision, subRevision: subRevision),
                    isDeletion: RecordVersion.isDeletion(fields: fields), lateRow: lateRow))
        }
        return versions
    }

    /// Deletes the live version with its index, lease and derived rows, without moving it to `history`.
    private func erase(_ live: StoredRow, at timestamp: HybridTimestamp) throws(RecordReadFailure) {
        let key = live.record.key
        pending.delete(live.key)
        pending.note(KeyChange(row: live.key, index: state.appliedIndex, difference: -1))
        index(key, from: live.record.terms, to: [])
        moveKey(key, from: live.record.lease, to: 0)
        try reading { () throws(RecordStoreError) in
            try updateDerivedIndex(key, new: nil, at: timestamp, over: live)
        }
    }

    /// Counts the versions that every replica has: those from the history floor on, and the put that a read
    /// at the floor sees.
    private func readableCount(of versions: [Erased]) -> Int {
        let floor = state.historyFloor
        let recent = versions.drop { $0.position.revision < floor }
        let isOlderPutVisible =
            versions[..<recent.startIndex].last?.isDeletion == false
            && recent.first?.position.revision != floor
        return recent.count + (isOlderPutVisible ? 1 : 0)
    }
}

/// The actor of expunges by a retention rule, which logs its own totals. No caller's name can have a control character.
package let retentionActor = "spine:retention\u{1F}retention"
