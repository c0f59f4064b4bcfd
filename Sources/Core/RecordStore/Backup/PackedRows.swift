import Primitives

/// Keys and values in one buffer, each after its length as a varint. Bulk work passes rows around in this form, so that
/// it allocates nothing per row.
package struct PackedRows: Sendable {
    package typealias Raw = UnsafeRawBufferPointer

    package var bytes: Bytes

    package init(_ bytes: Bytes = []) { self.bytes = bytes }

    package mutating func append(_ key: Bytes, _ value: Bytes) {
        key.withUnsafeBytes { append(field: $0) }
        value.withUnsafeBytes { append(field: $0) }
    }

    /// A key, or the value of the key before it.
    package mutating func append(field: Raw) {
        append(varint: UInt64(field.count))
        append(encoded: field)
    }

    mutating func append(varint: UInt64) {
        var rest = varint
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    /// Whole rows of another buffer.
    package mutating func append(encoded rows: Raw) {
        bytes.append(contentsOf: rows.assumingMemoryBound(to: UInt8.self))
    }

    /// The pointers are valid only during the call.
    package func forEach(_ body: (_ key: Raw, _ value: Raw) throws -> Void) throws {
        try bytes.withUnsafeBytes { raw in
            var offset = 0
            while offset < raw.count {
                let key = try Self.field(in: raw, at: &offset)
                try body(key, try Self.field(in: raw, at: &offset))
            }
        }
    }

    /// The first and the last key; both empty without rows.
    package var keys: (first: Bytes, last: Bytes) {
        get throws {
            try bytes.withUnsafeBytes { raw in
                var (offset, first, last) = (0, Raw?.none, Raw(start: nil, count: 0))
                while offset < raw.count {
                    last = try Self.field(in: raw, at: &offset)
                    first = first ?? last
                    _ = try Self.field(in: raw, at: &offset)
                }
                return (Bytes(first ?? last), Bytes(last))
            }
        }
    }

    /// Reads a length and that many bytes, and moves `offset` past them.
    package static func field(in raw: Raw, at offset: inout Int) throws(DecodingFailure) -> Raw {
        let length = try varint(in: raw, at: &offset)
        guard length <= UInt64(raw.count - offset) else {
            throw .truncated(field: "row", offset: offset)
        }
        defer { offset += Int(length) }
        return Raw(start: raw.baseAddress?.advanced(by: offset), count: Int(length))
    }

    /// Negative, zero or positive, in the order of unsigned bytes.
    static func compare(_ one: Raw, _ other: Raw) -> Int {
        let shared = PostingBlock.commonPrefix(one, other)
        guard shared < one.count, shared < other.count else { return one.count - other.count }
        return Int(one[shared]) - Int(other[shared])
    }

    static func varint(in raw: Raw, at offset: inout Int) throws(DecodingFailure) -> UInt64 {
        var (value, shift): (UInt64, UInt64) = (0, 0)
        while offset < raw.count, shift < 64 {
            let byte = raw[offset]
            offset += 1
            value |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw .truncated(field: "length", offset: offset)
    }
}
