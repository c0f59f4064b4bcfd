import Primitives
import RecordModel

extension RecordReader {
    /// Reads changes back from disk, in order, each once. Refused below the history floor, where some may
    /// be gone. At a moment, later changes are passed over, so `next` continues only a read at the same moment.
    package func changes(_ read: ChangeRead) throws(RecordReadFailure) -> ChangePage {
        let shard = try shard()
        if read.from.revision < historyFloor {
            throw .refused(.compacted(floor: historyFloor))
        }
        if read.isClientPosition,
            let resumed = shard.skippedRevisions.resumption(startingAt: read.from)
        {
            throw .refused(.compacted(floor: resumed))
        }
        if moment != nil { try checkPrepared(Footprint(read.range)) }
        return try reading { () throws(RecordStoreError) in try changes(read, shard) }
    }

    func changes(
        _ read: ChangeRead, _ shard: ShardView
    ) throws(RecordStoreError) -> ChangePage {
        let end = VersionPosition(revision: shard.revision.next, subRevision: 0)
        var page = ChangePage(next: max(read.from, end))
        let cursor = try shard.tables.cursor(
            RawRange(
                lower: layout.revisions(read.from.revision, read.from.subRevision),
                upper: shard.moment.map { layout.revisions($0.lastRevision.next, 0) }
                    ?? layout.revisionsRange.upper))
        var rows = 0
        var bytes = 0
        while let row = cursor.key {
            let (revision, subRevision) = try layout.parse(revisions: row)
            let place = VersionPosition(revision: revision, subRevision: subRevision)
            guard rows < read.rowsMax else {
                page.next = place
                return page
            }
            rows += 1
            let change = try StoredChange(decoding: cursor.value, under: row)
            if read.range.contains(change.key),
                revision <= shard.moment?.revision(of: change.key) ?? revision
            {
                guard let found = try shard.version(change.key, place) else {
                    throw .inconsistent("the version written at revision \(revision) is missing")
                }
                let version = found.only(read.parts)
                bytes += version.answerBytes
                guard bytes <= read.bytesMax || page.changes.isEmpty else {
                    page.next = place
                    return page
                }
                page.changes.append(version)
            }
            try cursor.advance()
        }
        return page
    }
}

extension ShardView {
    /// What a change made: a put or a deletion, live or superseded.
    func version(
        _ key: Bytes, _ place: VersionPosition
    ) throws(RecordStoreError) -> RecordVersion? {
        if let newest = try newest(key)?.version, newest.position == place { return newest }
        let row = layout.history(key, place.revision, place.subRevision)
        guard let raw = try tables.value(for: row) else { return nil }
        return try StoredVersion.decode(raw, key: key, in: .history)
    }
}
