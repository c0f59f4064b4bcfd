import Primitives
import RecordModel

/// The keys of table `derived` (docs/formats/derived-index.md).
extension KeyLayout {
    /// The byte after the table and the segment.
    enum DerivedRow: UInt8 {
        case state = 1
        /// The definition of the current pass.
        case definition = 2
        /// By position: a live version's key, timestamp and terms.
        case entry = 3
        /// By term and position: the loose postings of epoch 0.
        case term = 4
        /// By key: a record that was written without terms of the current generation.
        case pending = 5
        /// By key: a record whose terms could not be derived, such as a damaged one.
        case failed = 6
        /// By its last posting.
        case block = 7
        /// By epoch, term and position: the loose postings of later epochs.
        case loose = 8
        /// By epoch, key and position: the terms that cancelling rows remove.
        case retired = 9
        /// By position: a restored version whose entry must not be taken from the restore.
        case overtaken = 10
    }

    static let derivedPrefixBytes = prefixBytes + 1

    /// The other rows say everything in their keys.
    static func isSealed(derived row: Bytes) -> Bool {
        row.count > prefixBytes
            && (row[prefixBytes] <= DerivedRow.entry.rawValue
                || row[prefixBytes] == DerivedRow.block.rawValue
                || row[prefixBytes] == DerivedRow.retired.rawValue)
    }

    func derived(_ kind: DerivedRow, reserving extra: Int = 0) -> Bytes {
        var row = prefix(.derived, segment, reserving: 1 + extra)
        row.append(kind.rawValue)
        return row
    }

    func derived(_ kind: DerivedRow, key: Bytes) -> Bytes {
        var row = derived(kind, reserving: key.count)
        row.append(contentsOf: key)
        return row
    }

    func derived(entry position: VersionPosition) -> Bytes {
        var row = derived(.entry, reserving: 14)
        Self.append(position, to: &row)
        return row
    }

    func derived(overtaken position: VersionPosition) -> Bytes {
        var row = derived(.overtaken, reserving: 14)
        Self.append(position, to: &row)
        return row
    }

    func derived(term: Bytes, _ position: VersionPosition? = nil) -> Bytes {
        Self.posting(term, position, after: derived(.term))
    }

    func derivedRange(_ kind: DerivedRow) -> RawRange { Self.rows(under: derived(kind)) }

    /// Without a position, the lower bound of the term's postings.
    static func posting(_ term: Bytes, _ position: VersionPosition? = nil, after prefix: Bytes = [])
        -> Bytes
    {
        var row = Bytes()
        row.reserveCapacity(prefix.count + term.count + 24)
        row.append(contentsOf: prefix)
        OrderedBytes.append(term, to: &row)
        if let position { append(position, to: &row) }
        return row
    }

    /// A term starts with a type's number or `FE`, so every posting is below its end.
    static let allPostings = RawRange(lower: [], upper: Bytes(repeating: 0xFF, count: 1_024))

    func loosePrefix(epoch: UInt64) -> Bytes {
        guard epoch > 0 else { return derived(.term) }
        var row = derived(.loose, reserving: 9)
        Self.append(epoch, to: &row)
        return row
    }

    func looseRange(epoch: UInt64) -> RawRange { Self.rows(under: loosePrefix(epoch: epoch)) }

    func retiredRange(epoch: UInt64) -> RawRange {
        var row = derived(.retired, reserving: 9)
        Self.append(epoch, to: &row)
        return Self.rows(under: row)
    }

    /// The retired rows of one record.
    func retired(_ key: Bytes, epoch: UInt64) -> RawRange {
        Self.rows(under: Self.posting(key, after: retiredRange(epoch: epoch).lower))
    }

    func retired(_ key: Bytes, epoch: UInt64, _ position: VersionPosition, hash: UInt64) -> Bytes {
        let row = Self.posting(key, position, after: retiredRange(epoch: epoch).lower)
        return row + (0..<8).map { UInt8(truncatingIfNeeded: hash >> (8 * $0)) }
    }

    static func position(ofRetired row: Bytes, from start: Int) throws(RecordStoreError)
        -> VersionPosition
    {
        let withoutHash = Bytes(row.dropLast(8))
        return try position(in: withoutHash.span, from: start)
    }

    private static func rows(under prefix: Bytes) -> RawRange {
        let range = TermRange.prefix(prefix)
        return RawRange(lower: range.lower, upper: range.upper)
    }

    /// Each number is its count of significant bytes, then those bytes in big-endian order: short, and ordered.
    private static func append(_ position: VersionPosition, to row: inout Bytes) {
        append(UInt64(bitPattern: position.revision.rawValue), to: &row)
        append(UInt64(position.subRevision), to: &row)
    }

    private static func append(_ number: UInt64, to row: inout Bytes) {
        let count = (71 - number.leadingZeroBitCount) / 8
        row.append(UInt8(count))
        for byte in (0..<count).reversed() {
            row.append(UInt8(truncatingIfNeeded: number >> (8 * byte)))
        }
    }

    @inline(__always)
    private static func number(in row: Span<UInt8>, at offset: inout Int, bytesMax: Int) -> UInt64?
    {
        guard offset < row.count else { return nil }
        let count = Int(row[offset])
        let end = offset &+ 1 &+ count
        guard count <= bytesMax, end <= row.count else { return nil }
        defer { offset = end }
        if count == 0 { return 0 }
        // A leading zero would put the row out of numeric order.
        guard row[offset &+ 1] != 0 else { return nil }
        guard end >= 8 else {
            var number: UInt64 = 0
            for index in (offset + 1)..<end { number = number << 8 | UInt64(row[index]) }
            return number
        }
        let word: UInt64 = row.withUnsafeBytes {
            $0.loadUnaligned(fromByteOffset: end &- 8, as: UInt64.self).bigEndian
        }
        return word & (UInt64.max &>> UInt64(truncatingIfNeeded: 64 &- 8 &* count))
    }

    @inline(__always)
    static func position(in row: Span<UInt8>, from start: Int) throws(RecordStoreError)
        -> VersionPosition
    {
        var offset = start
        guard let revision = number(in: row, at: &offset, bytesMax: 8),
            let sub = number(in: row, at: &offset, bytesMax: 4), offset == row.count,
            revision <= UInt64(Int64.max)
        else { throw .corruptRow(table: "derived", nil) }
        return VersionPosition(
            revision: Revision(Int64(bitPattern: revision)), subRevision: UInt32(sub))
    }
}
