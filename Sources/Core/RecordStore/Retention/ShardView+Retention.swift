import Primitives
import RecordModel

extension ShardView {
    func retention() throws(RecordStoreError) -> Retention {
        let row = layout.policy
        guard let raw = try tables.value(for: row) else { return .initial(of: layout.keyspace) }
        return try StoredRetention.decode(raw, under: row)
    }

    func lastMerge() throws(RecordStoreError) -> KeyspaceMetadata.Merge? {
        guard let raw = try tables.value(for: layout.merge) else { return nil }
        do throws(DecodingFailure) {
            var reader = try ByteReader(sealed: raw, under: layout.merge)
            let version = try reader.read(UInt8.self, "version")
            guard version == 1 else { throw .unsupportedVersion(UInt64(version)) }
            return KeyspaceMetadata.Merge(
                revision: try reader.readBoundedRevision("revision"),
                microseconds: try reader.readVarint("time"))
        } catch {
            throw .corruptRow(table: "policy", error)
        }
    }

    func hold(_ name: Bytes) throws(RecordStoreError) -> RetentionHold? {
        let row = layout.hold(name)
        guard let raw = try tables.value(for: row) else { return nil }
        return try StoredRetention.decodeHold(raw, under: row)
    }

    /// By name.
    func holds() throws(RecordStoreError) -> [RetentionHold] {
        var holds: [RetentionHold] = []
        let cursor = try tables.cursor(layout.holdsRange)
        while let row = cursor.key {
            holds.append(try StoredRetention.decodeHold(cursor.value, under: row))
            try cursor.advance()
        }
        return holds
    }

    /// Where the history floor may stand at a time: the lowest of what the retention keeps and of the holds
    /// that have not ended. Never below where it stands: what may be gone does not come back.
    ///
    /// Alike on every replica, because everything is read that it depends on: rows above the present floor,
    /// which removal leaves alone.
    func floor(
        keeping retention: Retention, _ holds: [RetentionHold], at time: HybridTimestamp
    ) throws(RecordStoreError) -> Revision {
        var floor: Revision
        switch retention {
        case .all: floor = .none
        case .uncompacted: floor = compactRevision
        case .revisions(let kept): floor = skippedRevisions.revision(kept, before: revision)
        case .age(let seconds):
            let age = UInt64(seconds) * 1_000_000
            guard time.microseconds > age else { return historyFloor }
            floor = try newestRevision(appliedThrough: time.microseconds - age)
        }
        // Below a merge, one revision is old for one half of the keys and new for the other.
        if let merge = try lastMerge(), floor < merge.revision { return historyFloor }
        for hold in holds where !hold.hasEnded(at: time) { floor = min(floor, hold.revision) }
        return max(floor, historyFloor)
    }

    /// The newest revision above the history floor that was applied then or before, or the floor. Later
    /// revisions were applied later, from the last merge on.
    ///
    /// - Parameter isRecent: search back from the newest revision in growing steps.
    func newestRevision(
        appliedThrough limit: UInt64, isRecent: Bool = false
    ) throws(RecordStoreError) -> Revision {
        let cursor = try tables.cursor(layout.revisionsRange)
        var old = historyFloor
        if let merge = try lastMerge(), merge.revision > old {
            guard merge.microseconds <= limit else { return old }
            old = merge.revision
        }
        var young = revision.next
        while old.next < young {
            var middle = Revision(old.rawValue + (young.rawValue - old.rawValue) / 2)
            let passed = revision.next.rawValue - young.rawValue
            if isRecent, passed < 256 {
                middle = max(middle, Revision(young.rawValue - 1 - 2 * passed))
            }
            try cursor.seek(to: layout.revisions(middle, 0))
            // A restored keyspace has revisions that changed nothing which is still known.
            guard let row = cursor.key else {
                young = middle
                continue
            }
            let (found, subRevision) = try layout.parse(revisions: row)
            let change = try StoredChange(decoding: cursor.value, under: row)
            let place = VersionPosition(revision: found, subRevision: subRevision)
            guard let version = try version(change.key, place) else {
                throw .inconsistent("the version written by change \(found) is missing")
            }
            if version.appliedAt.microseconds <= limit { old = found } else { young = middle }
        }
        return old
    }
}

extension RetentionHold {
    func hasEnded(at time: HybridTimestamp) -> Bool { expiry <= time.microseconds }
}

extension RecordReader {
    package func retentionStatus() throws(RecordReadFailure) -> RetentionStatus {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in
            RetentionStatus(
                retention: try shard.retention(), holds: try shard.holds(),
                historyFloor: shard.historyFloor)
        }
    }

    /// Returns the hold of that name, even if it has ended.
    package func retentionHold(named name: Bytes) throws(RecordReadFailure) -> RetentionHold? {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) -> RetentionHold? in try shard.hold(name) }
    }

    /// Where the history floor would be without one hold; the present floor if there is no such hold.
    package func historyFloor(withoutHold name: Bytes) throws(RecordReadFailure) -> Revision {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in
            let holds = try shard.holds()
            guard holds.contains(where: { $0.name == name }) else { return shard.historyFloor }
            return try shard.floor(
                keeping: try shard.retention(), holds.filter { $0.name != name },
                at: newestTimestamp)
        }
    }

    /// Whether an entry that tells the time would let something go.
    ///
    /// - Parameter time: microseconds since 1970.
    package func wouldLetGo(at time: UInt64) throws(RecordReadFailure) -> Bool {
        guard transfer.phase == .serving else { return false }
        let shard = try shard()
        let time = HybridTimestamp(microseconds: time)
        return try reading { () throws(RecordStoreError) in
            let holds = try shard.holds()
            if holds.contains(where: { $0.hasEnded(at: time) }) { return true }
            return try shard.floor(keeping: try shard.retention(), holds, at: time)
                > shard.historyFloor
        }
    }
}
