import Primitives
import RecordModel
import RecordStore

/// Finds the fingerprints of the index entries of the records from a key on, with sequential reads.
///
/// Records are stored by key and entries by position, so looking up each record's entry is a random read. The scan
/// first counts records to find the end of its range, and then reads all entries of the group.
package struct FingerprintScan: Sendable {
    private static let countedRecordsMax: Int = 8_192

    private let hash: KeyedHash
    private let lower: Bytes
    /// nil for the end of the keyspace, and while it counts.
    private var upper: Bytes?
    /// nil once the range is known.
    private var countsFrom: Bytes?
    /// Keeps one state of the store until the last entry has been read.
    private var export: IndexExport?
    /// `RecordReader.generation` of that state.
    private var generation: UInt64?
    /// In the range, so far.
    package private(set) var records: Int = 0
    package private(set) var isFinished: Bool = false

    /// - Parameter hash: its key must be secret. A forged entry could otherwise be made to have the true one's fingerprint.
    package init(from key: Bytes, hash: KeyedHash) {
        self.hash = hash
        lower = key
        countsFrom = key
    }

    package func covers(_ key: Bytes) -> Bool { key.withUnsafeBytes { covers(raw: $0) } }

    /// That of the record's entry, if this has exactly these terms.
    package func fingerprint(of record: Record, with terms: [Bytes]) -> UInt64 {
        var fields = PackedRows()
        record.key.withUnsafeBytes { fields.append(field: $0) }
        for term in terms { term.withUnsafeBytes { fields.append(field: $0) } }
        return fingerprint(fields, at: record.modRevision)
    }

    /// One step, which reads about `Reindexing.bytesMax`.
    ///
    /// - Parameter recordsMax: of the range.
    /// - Returns: the fingerprints that the step has found.
    package mutating func advance(_ reader: RecordReader, recordsMax: Int) throws -> [UInt64] {
        if let key = countsFrom {
            let left: Int = min(max(recordsMax - records, 1), Self.countedRecordsMax)
            let (found, next) = try Reindexing.records(of: reader, from: key, countMax: left)
            records += found.count
            if records < recordsMax, next != nil {
                countsFrom = next
            } else {
                (countsFrom, upper) = (nil, next)
            }
            return []
        }
        guard let rows = try nextEntries(reader) else {
            (export, isFinished) = (nil, true)
            return []
        }
        return try fingerprints(in: rows)
    }

    private mutating func nextEntries(_ reader: RecordReader) throws(RecordReadFailure)
        -> PackedRows?
    {
        do throws(RecordStoreError) {
            if generation != reader.generation {
                export = try IndexExport(reader, withPostings: false)
                generation = reader.generation
            }
            return try export?.next(bytesTarget: Reindexing.bytesMax)
        } catch {
            throw .store(error)
        }
    }

    private func fingerprints(in rows: PackedRows) throws -> [UInt64] {
        var found: [UInt64] = []
        var fields = PackedRows()
        try rows.forEach { (key: PackedRows.Raw, value: PackedRows.Raw) throws -> Void in
            // The empty key has the definition.
            guard !key.isEmpty, covers(raw: key) else { return }
            let entry = try RawEntry(exported: key, value)
            fields.bytes.removeAll(keepingCapacity: true)
            fields.append(field: key)
            try entry.forEachTerm { fields.append(field: $0) }
            found.append(fingerprint(fields, at: entry.position.revision))
        }
        return found
    }

    private func covers(raw key: PackedRows.Raw) -> Bool {
        if let upper, !key.lexicographicallyPrecedes(upper) { return false }
        return !key.lexicographicallyPrecedes(lower)
    }

    /// The key and the revision name the entry, because a restore takes none whose key is not its version's.
    private func fingerprint(_ keyAndTerms: PackedRows, at revision: Revision) -> UInt64 {
        let content: UInt64 = keyAndTerms.bytes.withUnsafeBytes { hash.of($0) }
        return content &+ hash.of(VersionPosition.first(of: revision))
    }
}
