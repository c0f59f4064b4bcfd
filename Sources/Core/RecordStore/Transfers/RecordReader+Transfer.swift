import Primitives
import RecordModel
import StorageEngine

/// What a transfer reads, also from a target that is still loading.
extension RecordReader {
    package struct TransferLimits: Sendable {
        /// A page ends once it has passed over this many bytes or rows.
        package var bytes = 1 << 20
        package var rows = 4_000

        package init() {}
    }

    package func page(_ read: TransferRead, _ limits: TransferLimits = TransferLimits())
        throws(RecordReadFailure)
        -> TransferPage
    {
        if transfer.phase != .loading { _ = try shard() }
        var page = TransferPage()
        page.state = transfer
        page.point = restorePoint
        page.point.historyFloor = historyFloor
        switch read {
        case .status: break
        case .versions(let keys, let after, let through, let floor, let form):
            try checkKept(from: floor, through: through)
            try reading { () throws(RecordStoreError) in
                try addVersions(of: keys, after: after, through, floor, form, limits, to: &page)
            }
        case .changes(let keys, let after, let through, let form):
            try checkKept(from: after, through: through ?? after)
            page.through = through ?? revision
            try reading { () throws(RecordStoreError) in
                try addChanges(of: keys, after: after, form, limits, to: &page)
            }
        case .extras:
            var extras = TransferExtras()
            extras.metadata = try metadata()
            extras.closedThrough = transactionStatus.closedThrough
            if keyspace.isShard {
                // The archive reads this shard's last changes from the shards that replace it, and so do snapshots.
                extras.metadata.holds.insert(
                    contentsOf: try retentionStatus().holds.filter {
                        $0.name == RetentionHold.archiveName || $0.isForSnapshot
                    }, at: 0)
            }
            extras.sessions = try reading { () throws(RecordStoreError) in
                try sessions(among: extras.metadata.leases)
            }
            page.content = extras.encoded
        case .size:
            page.count = layout.dataRanges.reduce(0) {
                $0 + engine.approximateBytes(from: $1.lower, to: $1.upper)
            }
        case .splitKey(let rule):
            page.nextKey = try reading { () throws(RecordStoreError) in try splitKey(rule) }
        case .presence(let keys):
            for key in keys {
                let isFound = try reading { () throws(RecordStoreError) -> Bool in
                    if try uncheckedShard.newest(key) != nil { return true }
                    return try tables.cursor(layout.history(of: key)).key != nil
                }
                page.content.append(isFound ? 1 : 0)
            }
        case .unindexed:
            page.nextKey = if let index = try derivedState() { index.cursor } else { [] }
            page.count = UInt64(
                try unindexedKeys(limit: TransferRead.keysMax).count)
        }
        return page
    }

    private func checkKept(from first: Revision, through last: Revision) throws(RecordReadFailure) {
        // Nothing is written at revision 1.
        if max(first, .initial) < historyFloor { throw .refused(.compacted(floor: historyFloor)) }
        // The target has copied a keyspace of this name that has been deleted since.
        try uncheckedShard.refuseSkipped(first)
        try uncheckedShard.refuseSkipped(last)
        if last > revision, transfer.phase != .loading {
            throw .refused(.futureRevision(current: revision))
        }
    }

    private func addVersions(
        of keys: KeyInterval, after: VersionPosition?, _ through: Revision, _ floor: Revision,
        _ form: TransferRead.Form, _ limits: TransferLimits, to page: inout TransferPage
    ) throws(RecordStoreError) {
        let start = RowScan.Place(
            key: keys.lower, revision: after?.revision ?? .none,
            subRevision: after?.subRevision ?? 0, isCurrent: false)
        let scan = try RowScan(layout, tables, hidingThrough: floor, after: start)
        var (bytes, rows) = (0, 0)
        var last = (key: keys.lower, position: after)
        while let row = try scan.next(), keys.endsAfter(row.key) {
            let position = VersionPosition(
                revision: row.place.revision, subRevision: row.place.subRevision)
            let isSameKey = row.key == last.key
            if isSameKey, let passed = last.position, position <= passed { continue }
            if bytes >= limits.bytes || rows >= limits.rows, form == .rows || !isSameKey {
                (page.nextKey, page.nextAfter) = (row.key, isSameKey ? last.position : nil)
                return
            }
            (bytes, rows, last) = (
                bytes + row.key.count + row.fields.count, rows + 1, (row.key, position)
            )
            guard position.revision <= through else { continue }
            var fields = ByteReader(row.fields)
            do throws(DecodingFailure) {
                page.add(try RecordVersion(key: row.key, decodingFields: &fields), form)
            } catch {
                throw .corruptRow(table: "history", error)
            }
        }
    }

    private func addChanges(
        of keys: KeyInterval, after: Revision, _ form: TransferRead.Form, _ limits: TransferLimits,
        to page: inout TransferPage
    ) throws(RecordStoreError) {
        var read = ChangeRead(from: .first(of: after.next), range: keys.range, parts: .everything)
        (read.bytesMax, read.rowsMax) = (limits.bytes, limits.rows)
        // A target that is loading has rows above its own revision.
        let shard = ShardView(
            layout: layout, tables: tables, counter: counter, revision: max(revision, page.through),
            compactRevision: compactRevision, historyFloor: historyFloor,
            skippedRevisions: skippedRevisions)
        while read.from.revision <= page.through {
            let found = try changes(read, shard)
            for change in found.changes where change.modRevision <= page.through {
                page.add(change, form)
            }
            read.from = found.next
            // The page ends with the revision in which it reached its limit.
            let isWithin = found.next.subRevision > 0
            page.through = min(
                page.through, Revision(found.next.revision.rawValue - (isWithin ? 0 : 1)))
        }
    }

    private func sessions(among leases: [Lease]) throws(RecordStoreError) -> [SessionCopy] {
        var copies: [SessionCopy] = []
        for lease in leases {
            guard let session = try uncheckedShard.session(lease.id) else { continue }
            var copy = SessionCopy(id: lease.id, answeredThrough: session.answeredThrough)
            let cursor = try tables.cursor(
                layout.answers(of: lease.id, after: session.answeredThrough, through: .max))
            while let row = cursor.key {
                _ = try StoredAnswer(decoding: cursor.value, under: row)
                copy.responses[row.suffix(8).reduce(0) { $0 << 8 | UInt64($1) }] = cursor.value
                    .dropLast(4)
                try cursor.advance()
            }
            copies.append(copy)
        }
        return copies
    }
}
