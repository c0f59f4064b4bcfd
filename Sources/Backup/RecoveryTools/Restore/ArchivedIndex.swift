import BackupRepository
import Cryptography
import FHIRSearch
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import Threading

/// The derived index of a group in a recovery point (docs/formats/repository.md, "Index packs").
///
/// An entry is used only for the very version that it describes. Any subset of the entries therefore gives the same
/// index, whatever has been added to the point's rows or left out of them.
struct ArchivedIndex: Sendable {
    /// One pack.
    struct Contents: Sendable {
        var definition: Bytes?
        /// Those that a restore can use.
        var entries = PackedRows()

        init(_ bytes: Bytes, of pack: Pack) throws(BackupProblem) {
            var (count, definition, entries) = (0, Bytes?.none, PackedRows())
            entries.bytes.reserveCapacity(bytes.count)
            let parsed: Void? = try? PackedRows(bytes).forEach { key, value in
                count += 1
                if key.isEmpty { return definition = Bytes(value) }
                var (last, isUsable) = (PackedRows.Raw(start: nil, count: 0), true)
                try ExportedEntry(value).forEachTerm { term in
                    if compareBytes(last, term) >= 0 || PharmacyQueue.isDeferral(term) {
                        isUsable = false
                    }
                    last = term
                }
                guard isUsable else { return }
                entries.append(field: key)
                entries.append(field: value)
            }
            guard parsed != nil, count == pack.rowCount else {
                throw BackupProblem(
                    .malformed, object: pack.key,
                    "does not hold the \(pack.rowCount) index rows that its manifest states")
            }
            (self.definition, self.entries) = (definition, entries)
        }
    }

    let packs: [Pack]
    let store: any ObjectStore
    let identities: [AgeIdentity]

    func read(_ pack: Pack) async throws -> Contents {
        let file = try await pack.fetch(from: store)
        return try await offload { try Contents(try pack.open(file, with: identities), of: pack) }
    }

    /// Reads the packs, and warns of those that are unreadable.
    ///
    /// - Parameter accepts: is given the definition, if this release knows its extractor.
    /// - Returns: the entries in the order of their keys; nil unless the definition was accepted.
    func entries(of group: KeyspaceID, _ workspace: Workspace, accepts: (IndexDefinition) -> Bool)
        async throws -> ExternalSorter.Cursor?
    {
        var contents = Prefetcher(packs, bytes: \.uncompressedBytes) { pack -> Contents? in
            do { return try await read(pack) } catch {
                try Task.checkCancellation()
                workspace.warn(
                    "keyspace \(group): an index pack cannot be read (\(error)); the index is derived from the records instead, which takes longer"
                )
                return nil
            }
        }
        let sorter = ExternalSorter(scratch: workspace.scratch)
        for number in packs.indices {
            workspace.progress("reading the index packs of \(group)", number, of: packs.count)
            guard let pack = try await contents.next() ?? nil else {
                if number == 0 { return nil } else { continue }
            }
            if number == 0,
                pack.definition.flatMap(IndexDefinition.init(decoding:)).map(accepts) != true
            {
                workspace.note(
                    "keyspace \(group): the point's search index has other search parameters, another time zone or another extractor version, so it is derived again"
                )
                return nil
            }
            try await offload { try sorter.add(pack.entries) }
        }
        return try await offload { try sorter.cursor() }
    }
}

extension ExternalSorter.Cursor {
    /// The archived entries for a batch. Those beyond 128 MiB are dropped, so their records are derived.
    func entries(for batch: ShardLoader.Batch) throws -> PackedRows {
        let rows = try nextPiece(bytesTarget: 128 << 20, through: batch.upper)?.rows
        while try nextPiece(bytesTarget: ExternalSorter.blockBytes, through: batch.upper) != nil {}
        return rows ?? PackedRows()
    }
}

extension PackedRows {
    /// - Parameter body: is given a function that finds a version's entry in these sorted entries. Its keys must ascend.
    func findingEntries<Value>(_ body: ((RowView) throws -> ExportedEntry?) throws -> Value)
        throws -> Value
    {
        try bytes.withUnsafeBytes { raw in
            var offset = 0
            return try body { row in
                while offset < raw.count {
                    var next = offset
                    let key = try Self.field(in: raw, at: &next)
                    let order = row.key.withUnsafeBytes { compareBytes(key, $0) }
                    if order > 0 { break }
                    let entry = try ExportedEntry(try Self.field(in: raw, at: &next))
                    offset = next
                    if order == 0, entry.describes(row) { return entry }
                }
                return nil
            }
        }
    }
}
