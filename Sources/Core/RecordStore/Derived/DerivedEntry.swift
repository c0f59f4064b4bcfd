import Primitives
import RecordModel

/// What the derived index knows about a live version without reading it.
///
/// A search tests a few of its dozens of terms, so they stay as they are stored until they are asked for.
package struct DerivedEntry: Sendable {
    package let key: Bytes
    /// The version's timestamp.
    package let microseconds: UInt64
    private let value: Bytes
    /// Of each term in `value`.
    private let spans: [Range<Int>]

    init(decoding value: Bytes, under row: Bytes) throws(RecordStoreError) {
        self.value = value
        (key, microseconds, spans) = try DerivedValue.decode(value, under: row) {
            reader throws(DecodingFailure) -> (Bytes, UInt64, [Range<Int>]) in
            let key = Bytes(try reader.readLengthPrefixed("key"))
            let microseconds = try reader.readVarint("timestamp")
            let count = try reader.readCount("terms")
            var spans: [Range<Int>] = []
            spans.reserveCapacity(min(count, reader.remaining))
            for _ in 0..<count { spans.append(try reader.readLengthPrefixed("term").indices) }
            return (key, microseconds, spans)
        }
    }

    /// An entry's key and its count of terms, without an allocation for the terms.
    static func outline(of value: Bytes, under row: Bytes) throws(RecordStoreError)
        -> (key: Bytes, termCount: Int)
    {
        try DerivedValue.decode(value, under: row) {
            reader throws(DecodingFailure) -> (key: Bytes, termCount: Int) in
            let key = Bytes(try reader.readLengthPrefixed("key"))
            _ = try reader.readVarint("timestamp")
            let count = try reader.readCount("terms")
            for _ in 0..<count { _ = try reader.readLengthPrefixed("term") }
            return (key, count)
        }
    }

    package var termCount: Int { spans.count }

    package var terms: [Bytes] { spans.map { Bytes(value[$0]) } }

    package func terms(in range: TermRange) -> [Bytes] {
        value.withUnsafeBufferPointer { value in
            var found: [Bytes] = []
            for span in spans {
                let term = UnsafeBufferPointer(rebasing: value[span])
                if !term.lexicographicallyPrecedes(range.lower),
                    term.lexicographicallyPrecedes(range.upper)
                {
                    found.append(Bytes(term))
                }
            }
            return found
        }
    }
}
