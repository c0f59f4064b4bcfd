import Primitives
import RecordModel

/// A put, with its position among all changes of the keyspace.
package struct PositionedRecord: Sendable {
    package var record: Record
    package var position: VersionPosition
}

/// A row of the change log.
package struct LoggedChange: Sendable {
    package var key: Bytes
    package var position: VersionPosition
    /// The revision of the live version that it replaced or deleted; `.none` if there was none.
    package var previousRevision: Revision
    package var isExpunge: Bool
}

/// Reads by position, for searches and histories that span keys.
extension RecordReader {
    /// Refuses a revision that cannot be read: in the future, compacted, or skipped by a restore.
    package func checkReadable(_ past: Revision) throws(RecordReadFailure) {
        try check(past)
        try refuseSkipped(past)
    }

    /// Refuses a revision that a client has from the source of a restore, or from a deleted keyspace of this name.
    package func refuseSkipped(_ past: Revision) throws(RecordReadFailure) {
        guard isClosed || checkedGaps.resumption(after: past) != nil else { return }
        try shard().refuseSkipped(past)
    }

    /// The record as of a revision that has passed `checkReadable`.
    package func positionedRecord(
        _ key: Bytes, at past: Revision
    ) throws(RecordReadFailure) -> PositionedRecord? {
        try checkPrepared(Footprint(KeyRange.key(key)), at: past)
        return try read { shard throws(RecordStoreError) in
            let past = shard.cut(past).revision(of: key)
            if let row = try shard.newest(key), row.record.modRevision <= past {
                return PositionedRecord(record: row.record, position: row.position)
            }
            guard past < revision else { return nil }
            let floor = try TableFloor(shard.tables, layout.history(of: key))
            guard let version = try shard.superseded(key, atOrBelow: past, .max, floor),
                case .put(let record) = version.kind
            else { return nil }
            return PositionedRecord(record: record, position: version.position)
        }
    }

    /// The put or deletion that a change made; nil if it has been removed.
    package func version(of change: LoggedChange) throws(RecordReadFailure) -> RecordVersion? {
        try read { shard throws(RecordStoreError) in try shard.version(change.key, change.position)
        }
    }

    /// The changes whose positions are in a range. Those below the history floor are left out.
    package func changeLog(
        in positions: Range<VersionPosition>, descending: Bool
    ) throws(RecordReadFailure) -> ChangeLogCursor {
        let lower = max(
            positions.lowerBound, VersionPosition(revision: historyFloor, subRevision: 0))
        let upper = positions.upperBound
        let rows = RawRange(
            lower: layout.revisions(lower.revision, lower.subRevision),
            upper: layout.revisions(upper.revision, upper.subRevision))
        return try read { _ throws(RecordStoreError) in
            ChangeLogCursor(rows: try RowCursor(view, rows, descending: descending), layout: layout)
        }
    }

    /// A revision such that all earlier ones above the history floor were applied before the time, and no later one
    /// was. A later one may still have an earlier timestamp: `cut(at:)` lists those.
    package func firstRevision(notBefore microseconds: UInt64) throws(RecordReadFailure) -> Revision
    {
        var (low, high) = (historyFloor.rawValue + 1, revision.rawValue + 1)
        while low < high {
            let middle = low + (high - low) / 2
            let rest = VersionPosition.first(of: Revision(middle))..<(.first(of: Revision(high)))
            if let change = try changeLog(in: rest, descending: false).next(),
                let version = try version(of: change), version.appliedAt.microseconds < microseconds
            {
                low = change.position.revision.rawValue + 1
            } else {
                high = middle
            }
        }
        return Revision(low)
    }

    /// Calls `body` with the live records of a range in key order, until it returns false. A refusal for a prepared
    /// write comes after those calls.
    package func forEachRecord(
        in range: KeyRange, _ body: (Record) -> Bool
    ) throws(RecordReadFailure) {
        var passed = range
        try read { shard throws(RecordStoreError) in
            try shard.forEachRecord(in: range) { record in
                if body(record) { return true }
                passed.end = .before(record.key + [0])
                return false
            }
        }
        try checkPrepared(Footprint(passed))
    }

    /// Up to `limit` keys of a range's live records. At the newest revision it does not decode their values.
    package func keys(in range: KeyRange, limit: Int) throws(RecordReadFailure) -> [Bytes] {
        guard limit > 0 else { return [] }
        var keys: [Bytes] = []
        try read { shard throws(RecordStoreError) in
            guard shard.moment == nil else {
                return try shard.forEachRecord(in: range) { record in
                    keys.append(record.key)
                    return keys.count < limit
                }
            }
            let cursor = try shard.tables.cursor(layout.current(in: range))
            while let row = cursor.key, keys.count < limit {
                keys.append(try layout.key(ofCurrent: row))
                try cursor.advance()
            }
        }
        try checkPrepared { prepared, _ throws(RecordReadFailure) in
            let key = prepared.write.key
            guard range.contains(key), keys.count < limit || !keys[limit - 1].precedes(key) else {
                return false
            }
            return prepared.write.change == .delete || !keys.contains(key)
        }
        return keys
    }
}

package struct ChangeLogCursor {
    let rows: RowCursor
    let layout: KeyLayout

    package func next() throws(RecordReadFailure) -> LoggedChange? {
        try reading { () throws(RecordStoreError) in
            guard let row = try rows.next() else { return nil }
            let (revision, subRevision) = try layout.parse(revisions: row)
            let change = try StoredChange(decoding: rows.value, under: row)
            return LoggedChange(
                key: change.key,
                position: VersionPosition(revision: revision, subRevision: subRevision),
                previousRevision: change.previousRevision, isExpunge: change.isExpunge)
        }
    }
}

extension VersionPosition {
    package static func first(of revision: Revision) -> VersionPosition {
        VersionPosition(revision: revision, subRevision: 0)
    }

    /// The lowest position above this one.
    package var successor: VersionPosition {
        subRevision == .max
            ? .first(of: revision.next)
            : VersionPosition(revision: revision, subRevision: subRevision + 1)
    }
}
