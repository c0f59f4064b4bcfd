import Primitives
import RecordModel

/// What reads see, in a reader and within `apply` alike: the rows of one shard at a revision.
struct ShardView {
    let layout: KeyLayout
    let tables: TableView
    /// Of the engine's view, without what is pending.
    let counter: KeyCounter
    /// The newest revision that can be read. Within a transaction that has changed something: the
    /// one that it will make.
    let revision: Revision
    /// The floor that etcd's reads are held against.
    let compactRevision: Revision
    /// The floor of all others.
    let historyFloor: Revision
    let skippedRevisions: SkippedRevisions
    /// As of `RecordReader`.
    var isAwaited: (@Sendable () -> Bool)?
    /// Of a reader at a moment before the newest revision.
    var moment: RevisionCut?

    /// What a read at the revision sees.
    func cut(_ past: Revision) -> RevisionCut {
        if let moment, past >= moment.revision { moment } else { RevisionCut(revision: past) }
    }

    /// A client that names a skipped revision has it from a history that was lost in a restore. It is
    /// told that the revision is compacted, which makes it read the current state again.
    func refuseSkipped(_ asked: Revision) throws(RecordReadFailure) {
        if let resumed = skippedRevisions.resumption(after: asked) {
            throw .refused(.compacted(floor: resumed))
        }
    }

    // MARK: One key

    /// The live version of a key.
    func newest(_ key: Bytes) throws(RecordStoreError) -> StoredRow? {
        try StoredRow.newest(key, in: tables, layout)
    }

    /// The record as a read at the revision sees it.
    func record(_ key: Bytes, at past: Revision) throws(RecordStoreError) -> Record? {
        if let row = try newest(key), row.record.modRevision <= past { return row.record }
        return try historic(key, at: past, TableFloor(tables, layout.history(of: key)))
    }

    /// Among superseded versions only.
    func historic(
        _ key: Bytes, at past: Revision, _ floor: TableFloor
    ) throws(RecordStoreError) -> Record? {
        try superseded(key, atOrBelow: past, .max, floor)?.record
    }

    /// The newest superseded version or deletion that is not above the given place.
    func superseded(
        _ key: Bytes, atOrBelow past: Revision, _ subRevision: UInt32, _ floor: TableFloor
    ) throws(RecordStoreError) -> RecordVersion? {
        let target = layout.history(key, past, subRevision)
        guard let (raw, value) = try floor.last(atOrBelow: target) else { return nil }
        guard try layout.parse(history: raw).key == key else { return nil }
        return try StoredVersion.decode(value, key: key, in: .history)
    }

    /// The superseded version of exactly this place, where it was a put.
    func superseded(
        _ key: Bytes, _ place: VersionPosition
    ) throws(RecordStoreError) -> Record? {
        let row = layout.history(key, place.revision, place.subRevision)
        guard let raw = try tables.value(for: row) else { return nil }
        return try StoredVersion.decode(raw, key: key, in: .history).record
    }

    private func decodePut(_ raw: Bytes, key: Bytes) throws(RecordStoreError) -> Record {
        try Self.live(try StoredVersion.decode(raw, key: key, in: .current))
    }

    fileprivate static func live(_ version: RecordVersion) throws(RecordStoreError) -> Record {
        guard case .put(let record) = version.kind else {
            throw .inconsistent("table current contains a deletion marker")
        }
        return record
    }

    // MARK: Ranges

    /// The records of a range at the newest revision in key order, until `body` answers false.
    func forEachNewest(
        in range: KeyRange, _ body: (Record) throws(RecordStoreError) -> Bool
    ) throws(RecordStoreError) {
        if range.end == .single {
            if let row = try newest(range.lower) { _ = try body(row.record) }
            return
        }
        let cursor = try tables.cursor(layout.current(in: range))
        var passed = 0
        while let raw = cursor.key, !isGivenUp(after: passed) {
            let key = try layout.key(ofCurrent: raw)
            guard try body(try decodePut(cursor.value, key: key)) else { return }
            passed += 1
            try cursor.advance()
        }
    }

    /// The same at the reader's moment, if it has one.
    func forEachRecord(in range: KeyRange, _ body: (Record) throws(RecordStoreError) -> Bool)
        throws(RecordStoreError)
    {
        guard let moment else { return try forEachNewest(in: range, body) }
        try forEachKey(in: range, at: moment) { record throws(RecordStoreError) in
            try record.map(body) ?? true
        }
    }

    /// Whether to stop, for what has gone through so many keys: asked for one in 64 of them.
    func isGivenUp(after keys: Int) -> Bool {
        keys % 64 == 0 && isAwaited?() == false
    }

    /// Gives the collector the records of a range at the newest revision that it wants, and counts
    /// all; the count of an answer that has become too large is of no use and not finished.
    func gather(
        _ collector: inout RangeCollector, in range: KeyRange
    ) throws(RecordStoreError) -> Int {
        if range.end == .single {
            guard let raw = try tables.value(for: layout.current(range.lower)) else { return 0 }
            let record = try decodePut(raw, key: range.lower)
            if collector.wants(seen: 0) { collector.add(record) }
            return 1
        }
        var count = 0
        let rows = layout.current(in: range)
        let cursor = try tables.cursor(rows)
        while let raw = cursor.key, !isGivenUp(after: count) {
            guard collector.wants(seen: count) else {
                if collector.isOverfull { return count }
                return try self.count(rows, cursor, passed: count)
            }
            let key = try layout.key(ofCurrent: raw)
            collector.add(try decodePut(cursor.value, key: key))
            count += 1
            try cursor.advance()
        }
        return count
    }

    /// How many keys a range has, of which the cursor has passed some. Most ranges end soon; of others
    /// it is asked what is known.
    private func count(
        _ rows: RawRange, _ cursor: TableCursor, passed: Int
    ) throws(RecordStoreError) -> Int {
        let passed = passed + (try cursor.countRest(upTo: counter.keysWalked))
        guard let place = cursor.key else { return passed }
        let pending = tables.pending
        if pending?.hidesEngine != true {
            // What is pending has been passed as well, and is none of the engine's.
            let known = pending == nil ? KeyCounter.Passed(place: place, count: passed) : nil
            if let count = try counter.count(rows, known, while: isAwaited) {
                return count + (pending?.keysAdded(in: rows) ?? 0)
            }
        }
        return passed + (try cursor.countRest(while: isAwaited))
    }

    /// How many keys a range had at a revision before the newest: those that it has, without what has come since
    /// and with what has gone. nil: there are too many changes to look through.
    private func count(_ range: KeyRange, at past: RevisionCut) throws(RecordStoreError) -> Int? {
        var added = 0
        var changes = 0
        let cursor = try tables.cursor(layout.revisions(after: past.revision))
        while let row = cursor.key {
            guard changes < counter.changesTakenBack else { return nil }
            changes += 1
            let change = try StoredChange(decoding: cursor.value, under: row)
            if range.contains(change.key),
                try layout.parse(revisions: row).revision > past.revision(of: change.key)
            {
                added += change.keysAdded
            }
            try cursor.advance()
        }
        let rows = layout.current(in: range)
        return try count(rows, tables.cursor(rows), passed: 0) - added
    }

    /// The same as it was at a revision before the newest.
    func gather(
        _ collector: inout RangeCollector, in range: KeyRange, at past: RevisionCut
    ) throws(RecordStoreError) -> Int {
        var count = 0
        var passedForTheCount = 0
        try forEachKey(in: range, at: past) { found throws(RecordStoreError) in
            if !collector.wants(seen: count) {
                passedForTheCount += 1
                if passedForTheCount == counter.keysWalked,
                    let all = try self.count(range, at: past)
                {
                    count = all
                    return false
                }
            }
            if let found {
                if collector.wants(seen: count) { collector.add(found) }
                count += 1
            }
            return !collector.isOverfull
        }
        return count
    }

    /// Calls `body` for each key with a stored version, until it returns false. It gets nil if the key had no record then.
    private func forEachKey(
        in range: KeyRange, at cut: RevisionCut, _ body: (Record?) throws(RecordStoreError) -> Bool
    ) throws(RecordStoreError) {
        var passed = 0
        let live = try tables.cursor(layout.current(in: range))
        let old = try tables.cursor(layout.history(in: range))
        let floor = try TableFloor(tables, layout.history(in: range))
        while live.key != nil || old.key != nil, !isGivenUp(after: passed) {
            passed += 1
            var liveKey: Bytes?
            if let raw = live.key { liveKey = try layout.key(ofCurrent: raw) }
            var oldKey: Bytes?
            if let raw = old.key { oldKey = try layout.parse(history: raw).key }
            let key = [liveKey, oldKey].compactMap { $0 }.min { $0.lexicographicallyPrecedes($1) }
            guard let key else { break }

            let past = cut.revision(of: key)
            var found: Record?
            if liveKey == key {
                let record = try decodePut(live.value, key: key)
                if record.modRevision <= past { found = record }
                try live.advance()
            }
            if oldKey == key {
                if found == nil { found = try historic(key, at: past, floor) }
                try old.seek(to: layout.history(of: key).upper)
            }
            guard try body(found) else { return }
        }
    }
}

/// A row of `current` as it is stored, and what it says.
struct StoredRow {
    /// In the engine.
    var key: Bytes
    var raw: Bytes
    var subRevision: UInt32
    var record: Record
    var actor: String?
    var transaction: TransactionMark?

    static func newest(_ key: Bytes, in tables: TableView, _ layout: KeyLayout)
        throws(RecordStoreError) -> StoredRow?
    {
        let row = layout.current(key)
        guard let raw = try tables.value(for: row) else { return nil }
        let version = try StoredVersion.decode(raw, key: key, in: .current)
        return StoredRow(
            key: row, raw: raw, subRevision: version.subRevision,
            record: try ShardView.live(version), actor: version.actor,
            transaction: version.transaction)
    }
}
