import Primitives
import RecordModel
import StorageEngine

/// What this replica knows of counts, kept for its next start: a row of its own in table `removal`. Belongs
/// to the replica alone, like the row beside it (docs/formats/record-tables.md).
struct StoredKeyCounts: Hashable, Sendable {
    static let formatVersion: UInt8 = 1

    /// The shard had these counts at it.
    var revision: Revision
    /// They follow each other, and the first begins where the shard's keys do.
    var parts: [KeyCounts.Part]

    static func load(
        from view: any ReadView, _ group: GroupID
    ) throws(RecordStoreError) -> StoredKeyCounts? {
        let row = KeyLayout.keyCounts(group)
        let raw = try storage { () throws(StorageError) in try view.value(for: row) }
        guard let raw else { return nil }
        return try SealedRow.decode(raw, version: formatVersion, under: row, table: "removal") {
            reader throws(DecodingFailure) in
            let revision = Revision(Int64(bitPattern: try reader.readVarint("revision")))
            var parts: [KeyCounts.Part] = []
            while reader.remaining > 0 {
                let lower = Bytes(try reader.readLengthPrefixed("part.lower"))
                let count = try reader.readCount("part.count")
                parts.append(KeyCounts.Part(lower: lower, count: count > 0 ? count - 1 : nil))
            }
            return StoredKeyCounts(revision: revision, parts: parts)
        }
    }

    func encode(_ group: GroupID) -> Bytes {
        var writer = ByteWriter(reserving: parts.reduce(24) { $0 + $1.lower.count + 8 })
        writer.write(Self.formatVersion)
        writer.writeVarint(UInt64(bitPattern: revision.rawValue))
        for part in parts {
            writer.writeLengthPrefixed(part.lower)
            // One more than there are; 0 where that is not known.
            writer.writeVarint(part.count.map { UInt64($0) + 1 } ?? 0)
        }
        return writer.seal(under: KeyLayout.keyCounts(group))
    }
}

extension WriteBatch {
    /// Without any parts, what was kept before goes.
    mutating func keep(_ counts: StoredKeyCounts, of group: GroupID) {
        let row = KeyLayout.keyCounts(group)
        if counts.parts.isEmpty { delete(row) } else { put(row, counts.encode(group)) }
    }
}

extension RecordStore {
    /// Keeps what is known of counts for the next start, as batches do now and then. For a stop: `apply` must
    /// not be called any more.
    package func keepCounts() throws(RecordStoreError) {
        var batch = WriteBatch()
        let parts = keyCounts.known?.partsToKeep ?? []
        batch.keep(StoredKeyCounts(revision: revision, parts: parts), of: group)
        try storage { () throws(StorageError) in try engine.commit(batch) }
    }
}

extension KeyCounts {
    /// What was kept, brought to the present by the changes since.
    init(
        keptIn view: any ReadView, _ layout: KeyLayout, _ state: AppliedState,
        _ limits: KeyCountLimits
    ) {
        self.init(of: layout.keysRange, after: state.appliedIndex, limits)
        // Damage is told of by those who need what is damaged: here it is one more thing not known.
        if (try? recall(from: view, layout, state)) != true { forget() }
    }

    /// Every change of a key has a row in `revisions`, which says whether the key was there before. Those from
    /// the history floor on are all there.
    ///
    /// - Returns: false where nothing was kept, or it cannot be brought to the present.
    private mutating func recall(
        from view: any ReadView, _ layout: KeyLayout, _ state: AppliedState
    ) throws(RecordStoreError) -> Bool {
        guard let kept = try StoredKeyCounts.load(from: view, layout.group),
            kept.parts.first?.lower == rows.lower, kept.revision <= state.revision,
            kept.revision.next >= state.historyFloor
        else { return false }
        _ = learn(kept.parts, upTo: rows.upper, from: recent.end)
        let changes = try TableView(view: view, pending: nil).cursor(
            layout.revisions(after: kept.revision))
        var changesLeft = limits.changesReadMax
        while let row = changes.key {
            guard changesLeft > 0 else { return false }
            changesLeft -= 1
            let change = try StoredChange(decoding: changes.value, under: row)
            if change.keysAdded != 0 {
                note([
                    KeyChange(
                        row: layout.current(change.key), index: state.appliedIndex,
                        difference: change.keysAdded)
                ])
            }
            try changes.advance()
        }
        return true
    }
}
