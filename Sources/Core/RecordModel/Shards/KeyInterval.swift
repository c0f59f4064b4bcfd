import Primitives

/// The keys from `lower` up to, but not including, `upper`.
package struct KeyInterval: Hashable, Sendable {
    package var lower: Bytes
    /// nil for no end.
    package var upper: Bytes?

    package init(lower: Bytes, upper: Bytes?) {
        self.lower = lower
        self.upper = upper
    }

    package init(_ range: KeyRange) {
        lower = range.lower
        upper =
            switch range.end {
            case .single: range.lower + [0]
            case .before(let end): end
            case .unbounded: nil
            }
    }

    package static let everything = KeyInterval(lower: [], upper: nil)

    package var range: KeyRange {
        KeyRange(lower: lower, end: upper.map(KeyRange.End.before) ?? .unbounded)
    }

    package var isEmpty: Bool { !endsAfter(lower) }

    package func endsAfter(_ key: Bytes) -> Bool {
        upper.map(key.lexicographicallyPrecedes) ?? true
    }

    package func contains(_ key: Bytes) -> Bool {
        !key.lexicographicallyPrecedes(lower) && endsAfter(key)
    }

    /// nil if they have no key in common.
    package func intersection(_ other: KeyInterval) -> KeyInterval? {
        let common = KeyInterval(
            lower: lower.lexicographicallyPrecedes(other.lower) ? other.lower : lower,
            upper: upper.map { other.endsAfter($0) ? $0 : other.upper } ?? other.upper)
        return common.isEmpty ? nil : common
    }

    package func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(lower)
        writer.writeOptional(upper)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        lower = Bytes(try reader.readLengthPrefixed("lower"))
        upper = try reader.readOptional("upper")
    }
}

/// Keys whose changes up to a revision are in a backup's archive.
package struct ArchivedRange: Hashable, Sendable {
    package var keys: KeyInterval
    package var revision: Revision

    package init(keys: KeyInterval, revision: Revision) {
        self.keys = keys
        self.revision = revision
    }
}

extension [ArchivedRange] {
    package func includes(_ row: RowView) -> Bool {
        contains { row.modRevision <= $0.revision && $0.keys.contains(Bytes(row.key)) }
    }
}

extension ByteWriter {
    package mutating func writeRevision(_ revision: Revision) { writeZigzag(revision.rawValue) }
}

extension ByteReader {
    /// From 0 to 2^62, so that counting on from it cannot overflow.
    package mutating func readBoundedRevision(_ field: StaticStringName) throws(DecodingFailure)
        -> Revision
    {
        let at = offset
        let value = try readZigzag(field)
        guard 0...1 << 62 ~= value else { throw .invalid(field: field, offset: at) }
        return Revision(value)
    }
}
