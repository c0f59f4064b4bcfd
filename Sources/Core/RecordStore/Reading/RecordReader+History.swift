import Primitives
import RecordModel

extension RecordReader {
    /// The version that the key was given at exactly this revision: a put, or a deletion. nil where
    /// the revision did not change the key. Of several changes in one revision, the last. Refused below the
    /// history floor, but for the version that a read at the floor sees: it stays, however old it is.
    package func version(
        of key: Bytes, at revision: Revision
    ) throws(RecordReadFailure) -> RecordVersion? {
        let shard = try shard()
        let isLater = revision > cut?.revision(of: key) ?? self.revision
        if isLater { try checkPrepared(Footprint(KeyRange.key(key))) }
        try check(max(revision, historyFloor))
        if isLater { return nil }
        let found = try reading { () throws(RecordStoreError) -> RecordVersion? in
            let newest = try shard.newest(key)
            if let newest, newest.record.modRevision == revision { return newest.version }
            let past = max(revision, historyFloor)
            // What it replaced lies below the floor: some replicas have removed it.
            if let newest, newest.record.modRevision <= past { return nil }
            let floor = try TableFloor(tables, layout.history(of: key))
            let found = try shard.superseded(key, atOrBelow: past, .max, floor)
            return found?.modRevision == revision ? found : nil
        }
        // A deletion goes as soon as it lies below.
        if found == nil || found?.kind == .deletion { try check(revision) }
        return found
    }

    /// Versions of a key from the newest on, deletions included.
    ///
    /// - Parameters:
    ///   - limit: of versions; at least 0.
    ///   - before: only versions below this revision.
    package func history(
        of key: Bytes, limit: Int, before: Revision? = nil
    ) throws(RecordReadFailure) -> [RecordVersion] {
        let below = before.map { VersionPosition(revision: $0, subRevision: 0) }
        return try history(of: key, below: below, limit: limit, bytesMax: .max, findsLast: false)
            .versions
    }

    /// A page of the same. What is told of a past version never changes, so that pages join whenever
    /// they are read; only a compaction may end them earlier, where the keyspace does not keep all.
    ///
    /// - Parameters:
    ///   - below: only versions before this one.
    ///   - bytesMax: of records as `Record.answerBytes` counts them; one version is given, however large.
    ///   - findsLast: false saves the seek beyond a full page, whose `last` then says nothing.
    package func history(
        of key: Bytes, below: VersionPosition?, limit: Int, bytesMax: Int, findsLast: Bool = true,
        _ parts: RecordParts = .everything
    ) throws(RecordReadFailure) -> HistoryPage {
        let shard = try shard()
        var page = HistoryPage()
        // No read at or above the floor sees more than the newest version that is not above it.
        let floor = historyFloor
        let end = VersionPosition.first(of: (cut?.revision(of: key) ?? revision).next)
        let below = min(below ?? end, end)
        if below == end { try checkPrepared(Footprint(KeyRange.key(key))) }
        var bytes = 0
        func add(_ version: RecordVersion) -> Bool {
            let isLast = version.modRevision <= floor
            if isLast, version.kind == .deletion { return false }
            guard version.position < below else { return !isLast }
            let version = version.only(parts)
            bytes += version.answerBytes
            guard page.versions.count < limit,
                page.versions.isEmpty || bytes <= bytesMax && mayHold?(bytes) != false
            else {
                page.last = page.versions.last?.position
                return false
            }
            page.versions.append(version)
            return !isLast && (findsLast || page.versions.count < limit)
        }
        try reading { () throws(RecordStoreError) in
            let start = max(
                below, VersionPosition(revision: floor.next, subRevision: 0)
            )
            try shard.forEachVersion(of: key, before: start, add)
        }
        return page
    }
}

package struct HistoryPage: Hashable, Sendable {
    /// The newest first.
    package var versions: [RecordVersion] = []
    /// Where the next page begins: below the last version of this one. nil at the end.
    package var last: VersionPosition?
}

extension ShardView {
    /// From the newest that is before the place on, until `body` answers false.
    fileprivate func forEachVersion(
        of key: Bytes, before place: VersionPosition, _ body: (RecordVersion) -> Bool
    ) throws(RecordStoreError) {
        if let newest = try newest(key)?.version, newest.position < place {
            guard body(newest) else { return }
        }
        let floor = try TableFloor(tables, layout.history(of: key))
        var place = place
        while isAwaited?() != false, let before = place.previous,
            let version = try superseded(
                key, atOrBelow: before.revision, before.subRevision, floor)
        {
            guard body(version) else { return }
            place = version.position
        }
    }
}

extension VersionPosition {
    fileprivate var previous: VersionPosition? {
        if subRevision > 0 {
            return VersionPosition(revision: revision, subRevision: subRevision - 1)
        }
        guard revision > .initial else { return nil }
        return VersionPosition(revision: Revision(revision.rawValue - 1), subRevision: .max)
    }
}

extension RecordVersion {
    package var position: VersionPosition {
        VersionPosition(revision: modRevision, subRevision: subRevision)
    }

    /// nil for a deletion.
    var record: Record? { if case .put(let record) = kind { record } else { nil } }

    func only(_ parts: RecordParts) -> RecordVersion {
        guard parts != .everything, case .put(let record) = kind else { return self }
        var version = self
        version.kind = .put(record.only(parts))
        return version
    }

    var answerBytes: Int {
        let actorBytes = actor?.utf8.count ?? 0
        guard case .put(let record) = kind else {
            return Record.overheadBytes + key.count + actorBytes
        }
        return record.answerBytes + actorBytes
    }
}

extension StoredRow {
    var version: RecordVersion {
        RecordVersion(
            key: record.key, modRevision: record.modRevision, subRevision: subRevision,
            timestamp: record.timestamp, kind: .put(record), actor: actor, transaction: transaction)
    }
}
