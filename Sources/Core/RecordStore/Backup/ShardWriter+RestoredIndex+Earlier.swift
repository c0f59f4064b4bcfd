import Primitives
import RecordModel

/// Applies the entries with which release 0.5.0 sends the derived index of a base that may serve already
/// (docs/formats/ingestion.md, "Earlier restores").
///
/// Invariants, until the index is complete:
/// 1. A restored version that has been replaced, deleted or indexed by the leader has an `overtaken` row.
/// 2. Every entry arrives before the first block, so a posting in a block has its entry or a cancelling row.
extension ShardWriter {
    /// Call it when a version's entry is written or removed.
    func overtake(_ position: VersionPosition, _ index: DerivedIndexState) {
        guard let restoring = index.restoring, !restoring.isAbandoned,
            position.revision <= restoring.revision
        else { return }
        pending.put(layout.derived(overtaken: position), StoredIndexEntry.value)
    }

    /// An expunge could not erase the terms that have yet to arrive.
    func checkErasable() throws(RecordReadFailure) {
        let index = try reading { () throws(RecordStoreError) in try indexState() }
        guard let restoring = index?.restoring, !restoring.isAbandoned else { return }
        throw .refused(.indexRestoring(secondsLeft: restoring.secondsLeft))
    }

    /// For the state of a pass that begins, which takes over from a restore.
    func abandon(_ restoring: RestoredIndex, at timestamp: HybridTimestamp) -> RestoredIndex {
        if !restoring.isAbandoned { pending.drop(layout.derivedRange(.overtaken)) }
        var abandoned = restoring
        (abandoned.isAbandoned, abandoned.microseconds) = (true, timestamp.microseconds)
        return abandoned
    }

    func take(_ part: RestoredIndex.Part, for restoreID: String, at timestamp: HybridTimestamp)
        throws(RecordReadFailure)
    {
        guard try restore(restoreID).progress.phase != .loading else {
            throw .mismatch("the search index must follow the records")
        }
        // The last part has been repeated, or the leader's pass has ended.
        guard var index = try reading({ () throws(RecordStoreError) in try indexState() }),
            var restoring = index.restoring
        else { return }
        guard !restoring.isAbandoned else {
            throw .mismatch("the leader has begun to build the search index itself")
        }
        (restoring.microseconds, restoring.secondsLeft) = (timestamp.microseconds, part.secondsLeft)
        if !part.isHeartbeat, part.sequence >= restoring.nextSequence {
            guard part.sequence == restoring.nextSequence, part.follows == restoring.checksum else {
                throw .mismatch(
                    "part \(part.sequence) of the search index does not follow the \(restoring.nextSequence) parts so far"
                )
            }
            var intake = try IndexIntake(self, index, restoring)
            try intake.take(part.rows)
            (index.visited, restoring.postingsLeft) = (intake.records, intake.postingsLeft)
            (restoring.nextSequence, restoring.checksum) = (part.sequence + 1, part.checksum)
        }
        index.restoring = restoring
        if part.isLast {
            guard index.visited == restoring.records, restoring.postingsLeft == 0 else {
                throw .mismatch("the search index does not match the records")
            }
            (index.restoring, index.cursor) = (nil, nil)
            pending.drop(layout.derivedRange(.overtaken))
        }
        store(index)
    }
}

/// Checks and stores the rows of one part. A fault in them is a refusal, because they come from a client.
private struct IndexIntake {
    private let writer: ShardWriter
    private let layout: KeyLayout
    private let packing: DerivedIndexState.Packing?
    private let restoring: RestoredIndex
    /// Opened before the first write, after which a cursor would have to sort the pending rows again.
    private let overtaken: TableCursor
    private let blocks: TableCursor
    private let hasPending: Bool
    private var lastBlock: Bytes?
    private(set) var records: UInt64
    private(set) var postingsLeft: UInt64

    init(_ writer: ShardWriter, _ index: DerivedIndexState, _ restoring: RestoredIndex)
        throws(RecordReadFailure)
    {
        func cursor(_ kind: KeyLayout.DerivedRow) throws(RecordReadFailure) -> TableCursor {
            try reading { () throws(RecordStoreError) in
                try writer.tables.cursor(writer.layout.derivedRange(kind))
            }
        }
        (self.writer, layout, packing, self.restoring) = (
            writer, writer.layout, index.packing, restoring
        )
        (records, postingsLeft) = (index.visited, restoring.postingsLeft)
        overtaken = try cursor(.overtaken)
        blocks = try cursor(.block)
        hasPending = try cursor(.pending).key != nil
    }

    mutating func take(_ packed: Bytes) throws(RecordReadFailure) {
        var (reader, last) = (ByteReader(packed), Bytes())
        while reader.remaining > 0 {
            guard let key = try? reader.readLengthPrefixed("key"),
                let value = try? reader.readLengthPrefixed("value")
            else { throw Self.fault("a row is cut short") }
            let row = Bytes(key)
            guard last.precedes(row) else { throw Self.fault("the rows are out of order") }
            try take(row, Bytes(value))
            last = row
        }
    }

    private mutating func take(_ row: Bytes, _ value: Bytes) throws(RecordReadFailure) {
        if row.starts(with: layout.indexRange.lower) { return try takeTerm(row) }
        let start = KeyLayout.derivedPrefixBytes
        guard row.count > start, row.starts(with: layout.prefix(.derived, layout.segment)) else {
            throw Self.fault("a row lies outside the keyspace's index")
        }
        let kind = KeyLayout.DerivedRow(rawValue: row[start - 1])
        if kind == .block { return try takeBlock(row, value) }
        records += 1
        guard records <= restoring.records else { throw Self.fault("it has too many records") }
        switch kind {
        case .entry: try takeEntry(row, value)
        case .pending, .failed:
            let key = Bytes(row[start...])
            guard let live = try newest(key), live.record.modRevision <= restoring.revision,
                try !isPending(key), try stored(layout.derived(overtaken: live.position)) == nil
            else { return }
            writer.pending.put(row, StoredIndexEntry.value)
        default: throw Self.fault("a row is of an unknown kind")
        }
    }

    private func takeTerm(_ row: Bytes) throws(RecordReadFailure) {
        guard let key = try? layout.parse(index: row).key else {
            throw Self.fault("a record term is malformed")
        }
        guard
            try newest(key)?.record.terms.contains(where: { layout.index($0, key) == row }) == true
        else { return }
        writer.pending.put(row, StoredIndexEntry.value)
    }

    private mutating func takeEntry(_ row: Bytes, _ value: Bytes) throws(RecordReadFailure) {
        guard
            let position = try? KeyLayout.position(
                in: row.span, from: KeyLayout.derivedPrefixBytes),
            position.revision <= restoring.revision, row == layout.derived(entry: position),
            let (key, count) = try? DerivedEntry.outline(of: value, under: row)
        else { throw Self.fault("an entry is malformed") }
        postingsLeft &+= UInt64(count) &* Self.hash(position)
        if try !isOvertaken(position), try !isPending(key) { return writer.pending.put(row, value) }
        // Its postings will come with the blocks all the same.
        try reading { () throws(RecordStoreError) in
            let kept = Set(try writer.shard.derivedEntry(at: position)?.terms ?? [])
            let terms = try DerivedEntry(decoding: value, under: row).terms
            writer.removePostings(
                terms.filter { !kept.contains($0) }, of: key, at: position, packing)
        }
    }

    private mutating func takeBlock(_ row: Bytes, _ value: Bytes) throws(RecordReadFailure) {
        guard records == restoring.records else { throw Self.fault("a block precedes an entry") }
        var (first, newest, sum): (Bytes?, Revision, UInt64) = (nil, .none, 0)
        let prefix = layout.derived(.block)
        do {
            try KeyLayout.forEachPosting(inBlock: row, value) { posting, _, position in
                if first == nil { first = prefix + posting }
                (newest, sum) = (max(newest, position.revision), sum &+ Self.hash(position))
            }
        } catch {
            throw Self.fault("a block is malformed")
        }
        guard let first, newest <= restoring.revision else {
            throw Self.fault("a block is malformed")
        }
        if lastBlock == nil {
            try reading { () throws(RecordStoreError) in try blocks.seek(to: first) }
        }
        guard lastBlock.map({ $0.precedes(first) }) ?? (blocks.key == nil) else {
            throw Self.fault("two blocks overlap")
        }
        (lastBlock, postingsLeft) = (row, postingsLeft &- sum)
        writer.pending.put(row, value)
    }

    /// The positions must ascend.
    private func isOvertaken(_ position: VersionPosition) throws(RecordReadFailure) -> Bool {
        guard let next = overtaken.key else { return false }
        let row = layout.derived(overtaken: position)
        if next.precedes(row) {
            try reading { () throws(RecordStoreError) in try overtaken.seek(to: row) }
        }
        return overtaken.key == row
    }

    private func isPending(_ key: Bytes) throws(RecordReadFailure) -> Bool {
        guard hasPending else { return false }
        return try stored(layout.derived(.pending, key: key)) != nil
    }

    private func stored(_ row: Bytes) throws(RecordReadFailure) -> Bytes? {
        try reading { () throws(RecordStoreError) in try writer.tables.value(for: row) }
    }

    private func newest(_ key: Bytes) throws(RecordReadFailure) -> StoredRow? {
        try reading { () throws(RecordStoreError) in try writer.shard.newest(key) }
    }

    private static func hash(_ position: VersionPosition) -> UInt64 {
        var hash = EffectDigest(value: 1)
        hash.add(UInt64(bitPattern: position.revision.rawValue))
        hash.add(UInt64(position.subRevision))
        return hash.value
    }

    private static func fault(_ text: String) -> RecordReadFailure {
        .mismatch("the search index is invalid: \(text)")
    }
}
