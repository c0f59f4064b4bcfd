import Primitives
import RecordModel
import StorageEngine

/// Ingests the rows into the engine of a node that has never run. Each installation is durable when it returns, and several
/// threads may work on different keys. After `complete`, the shard is a verified restore at log index 1, which the
/// cluster activates when it first has a leader.
extension ShardLoader {
    /// Whether `complete` has finished.
    package func isInstalled(in engine: any StorageEngine) throws -> Bool {
        try AppliedState.load(from: try engine.makeReadOnceView(), layout).restore != nil
    }

    /// The table files of a batch, which are no part of the engine yet.
    package struct Tables {
        fileprivate let replacements: [(tables: (any Replacement)?, upper: Bytes)]

        /// Syncs, verifies and ingests them, so it mostly waits for the disk. Call it once.
        package func install() throws {
            for (tables, upper) in replacements { try tables?.install(below: upper) }
        }
    }

    /// Writes a batch's rows of `current` and `history`.
    package func write(_ batch: Batch, for engine: any StorageEngine) throws -> Tables {
        // Batches must not overlap, or RocksDB would have to merge them.
        let spans = [
            KeySpan(
                lower: batch.lower.map { layout.current($0) + [0, 0] } ?? layout.currentRange.lower,
                upper: layout.currentRange.upper),
            KeySpan(
                lower: batch.lower.map { layout.history(of: $0).upper + [0] }
                    ?? layout.historyRange.lower, upper: layout.historyRange.upper),
        ]
        var tables: [(any Replacement)?] = [nil, nil]
        try versionRows(of: batch) { key, value, isCurrent in
            let table = isCurrent ? 0 : 1
            if tables[table] == nil {
                tables[table] = try engine.makeReplacement(of: [spans[table]])
            }
            try tables[table]?.add(key, value)
        }
        return Tables(replacements: [
            (tables[0], layout.current(batch.upper) + [0]),
            (tables[1], layout.history(of: batch.upper).upper),
        ])
    }

    /// The next batch of the keys that an interrupted run has ingested; nil after the last.
    package func readBack(
        from engine: any StorageEngine, after lower: Bytes?, through upper: Bytes, bytesTarget: Int
    ) throws -> Batch? {
        let scan = try RowScan(
            layout, TableView(view: try engine.makeReadOnceView(), pending: nil),
            after: lower.map {
                .init(key: $0, revision: Revision(.max), subRevision: .max, isCurrent: true)
            })
        var (rows, last) = (ByteWriter(), Bytes())
        while let row = try scan.next(), !upper.precedes(row.key),
            rows.count < bytesTarget || row.key == last
        {
            VersionRow.encode(key: row.key, fields: row.fields, into: &rows)
            last = row.key
        }
        return last.isEmpty ? nil : Batch(pieces: [rows.bytes[...]], lower: lower, upper: last)
    }

    /// Replaces a range of the other tables, except those of `complete`.
    ///
    /// - Parameter rows: ascending within the range.
    package func install(_ rows: [PackedRows], in range: KeySpan, of engine: any StorageEngine)
        throws
    {
        let loaded = [layout.currentRange.lower, layout.historyRange.lower]
        let spans: [KeySpan] = layout.replacedSpans.compactMap { span in
            let lower = span.lower.precedes(range.lower) ? range.lower : span.lower
            let upper = span.upper.precedes(range.upper) ? span.upper : range.upper
            let isOther = !loaded.contains(span.lower) && !Self.completes(span.lower[0])
            return isOther && lower.precedes(upper) ? KeySpan(lower: lower, upper: upper) : nil
        }
        guard !spans.isEmpty else { return }
        let replacement = try engine.makeReplacement(of: spans)
        for piece in rows {
            try piece.forEach { key, value in
                guard !Self.completes(key[0]) else { return }
                let key = key.assumingMemoryBound(to: UInt8.self)
                let value = value.assumingMemoryBound(to: UInt8.self)
                try replacement.add(key: key.span, value: value.span)
            }
        }
        try replacement.install()
    }

    /// Call it last.
    package func complete(_ stateRows: [(Bytes, Bytes)], in engine: any StorageEngine) throws {
        let replacement = try engine.makeReplacement(
            of: layout.replacedSpans.filter { Self.completes($0.lower[0]) })
        for (key, value) in stateRows where Self.completes(key[0]) {
            try replacement.add(key, value)
        }
        try replacement.install()
    }

    private static func completes(_ table: UInt8) -> Bool {
        table == Table.applied.rawValue || table == Table.installation.rawValue
    }
}
