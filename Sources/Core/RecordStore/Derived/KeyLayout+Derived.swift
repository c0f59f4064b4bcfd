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
        /// By term and position.
        case term = 4
        /// By key: a record that was written without terms of the current generation.
        case pending = 5
        /// By key: a record with too many terms.
        case oversized = 6
    }

    static let derivedPrefixBytes = prefixBytes + 1

    /// The other rows say everything in their keys.
    static func isSealed(derived row: Bytes) -> Bool {
        row.count > prefixBytes && row[prefixBytes] <= DerivedRow.entry.rawValue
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

    func derived(term: Bytes, _ position: VersionPosition? = nil) -> Bytes {
        var row = derived(.term, reserving: term.count + 24)
        OrderedBytes.append(term, to: &row)
        if let position { Self.append(position, to: &row) }
        return row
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

    private static func number(in row: Span<UInt8>, at offset: inout Int, bytesMax: Int) -> UInt64?
    {
        guard offset < row.count, row[offset] <= bytesMax, offset + Int(row[offset]) < row.count
        else { return nil }
        let end = offset + 1 + Int(row[offset])
        var number: UInt64 = 0
        for index in (offset + 1)..<end { number = number << 8 | UInt64(row[index]) }
        offset = end
        return number
    }

    static func position(in row: Span<UInt8>, from start: Int) throws(RecordStoreError)
        -> VersionPosition
    {
        var offset = start
        guard let revision = number(in: row, at: &offset, bytesMax: 8),
            let sub = number(in: row, at: &offset, bytesMax: 4), offset == row.count
        else { throw .corruptRow(table: "derived", nil) }
        return VersionPosition(
            revision: Revision(Int64(bitPattern: revision)), subRevision: UInt32(sub))
    }

    static func parse(derivedTerm row: Bytes) throws(RecordStoreError) -> DerivedPosting {
        var offset = derivedPrefixBytes
        guard let term = OrderedBytes.read(row, at: &offset) else {
            throw .corruptRow(table: "derived", nil)
        }
        return DerivedPosting(term: term, position: try position(in: row.span, from: offset))
    }
}
