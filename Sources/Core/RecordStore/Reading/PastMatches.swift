import Primitives
import RecordModel

/// What a query of the past finds among the records that have been written since.
///
/// Each change names the version that it replaced. A record that was there at the revision and has been
/// written since has exactly one change after the revision whose replaced version is not after it: the
/// first. So one pass over the changes finds each such record once, without a memory of keys.
enum PastMatches {
    struct Match {
        var place: QueryPosition
        /// Which version of the record stood there.
        var version: VersionPosition
    }

    /// In the order of their places, behind the page before: as many as the page can hold, and one that
    /// shows that there are more.
    static func find(
        _ query: RecordQuery, at cut: RevisionCut, _ limits: QueryLimits, _ shard: ShardView
    ) throws(RecordReadFailure) -> [Match] {
        let past = cut.revision
        guard past < shard.revision else { return [] }
        #if PlantedBugs
            if PlantedBug.active == .queryForgetsWhatWasWrittenSince { return [] }
        #endif
        let since = shard.layout.revisions(after: past)
        let kept = query.limit + 1
        var found: [Match] = []
        var work = 0
        do throws(RecordStoreError) {
            let cursor = try shard.tables.cursor(since)
            while let row = cursor.key, work < limits.changesMax, shard.isAwaited?() != false {
                work += 1
                let change = try StoredChange(decoding: cursor.value, under: row)
                let seen = cut.revision(of: change.key)
                if try shard.layout.parse(revisions: row).revision > seen,
                    let (record, subRevision) = try shard.replaced(by: change, at: seen)
                {
                    work += record.value.count / QueryLimits.valueBytesPerWork
                    if let match = match(query, record, subRevision) {
                        found.append(match)
                        if found.count >= 2 * kept { keepFirst(kept, of: &found) }
                    }
                }
                try cursor.advance()
            }
            if cursor.key == nil {
                keepFirst(kept, of: &found)
                return found
            }
        } catch {
            throw .store(error)
        }
        throw .refused(.tooManyChanges(since: past, limit: limits.changesMax))
    }

    private static func match(
        _ query: RecordQuery, _ record: Record, _ subRevision: UInt32
    ) -> Match? {
        guard let place = query.place(of: record), query.holds(for: record) else { return nil }
        if let after = query.after, place <= after { return nil }
        return Match(
            place: place,
            version: VersionPosition(revision: record.modRevision, subRevision: subRevision))
    }

    private static func keepFirst(_ count: Int, of found: inout [Match]) {
        found.sort { $0.place < $1.place }
        if found.count > count { found.removeSubrange(count...) }
    }
}

extension ShardView {
    /// The version that a change after the revision replaced, where that is what a read at the revision
    /// sees.
    fileprivate func replaced(
        by change: StoredChange, at past: Revision
    ) throws(RecordStoreError) -> (record: Record, subRevision: UInt32)? {
        guard change.previousRevision > .none, change.previousRevision <= past else { return nil }
        var place = VersionPosition(
            revision: change.previousRevision, subRevision: change.previousSubRevision ?? 0)
        if change.previousSubRevision == nil {
            let floor = try TableFloor(tables, layout.history(of: change.key))
            let found = try superseded(change.key, atOrBelow: place.revision, .max, floor)
            place.subRevision = found?.subRevision ?? 0
        }
        guard let record = try superseded(change.key, place) else {
            throw .inconsistent("the version that a change replaced is missing")
        }
        return (record, place.subRevision)
    }
}
