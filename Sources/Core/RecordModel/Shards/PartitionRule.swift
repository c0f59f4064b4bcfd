import Primitives

/// Which keys of a sharded keyspace must stay in one shard: those with the same partition prefix.
package enum PartitionRule: Hashable, Sendable {
    /// Every key is a partition of its own.
    case wholeKey
    /// The first so many bytes.
    case bytes(Int)
    /// Up to and including the `count`th separator.
    case segments(count: Int, separator: UInt8)

    package static let lengthMax = 256

    package var isValid: Bool {
        switch self {
        case .wholeKey: true
        case .bytes(let count), .segments(let count, _): 1...Self.lengthMax ~= count
        }
    }

    /// nil if the key is too short to have one, and so shares its partition with no other key.
    package func prefix(of key: Bytes) -> Bytes? {
        switch self {
        case .wholeKey: return nil
        case .bytes(let count): return key.count < count ? nil : Bytes(key.prefix(count))
        case .segments(let count, let separator):
            let ends = key.indices.lazy.filter { key[$0] == separator }
            return ends.dropFirst(count - 1).first.map { Bytes(key[...$0]) }
        }
    }

    /// The highest key up to this one at which a shard may begin.
    package func boundary(atOrBelow key: Bytes) -> Bytes { prefix(of: key) ?? key }

    package func encode(into writer: inout ByteWriter) {
        let (tag, count, separator): (UInt8, Int, UInt8) =
            switch self {
            case .wholeKey: (0, 0, 0)
            case .bytes(let count): (1, count, 0)
            case .segments(let count, let separator): (2, count, separator)
            }
        writer.write(tag)
        writer.writeVarint(UInt64(count))
        writer.write(separator)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        let tag = try reader.read(UInt8.self, "partition")
        let count = Int(try reader.readVarint32("partition.count"))
        let separator = try reader.read(UInt8.self, "partition.separator")
        self =
            tag == 0
            ? .wholeKey : tag == 1 ? .bytes(count) : .segments(count: count, separator: separator)
        guard tag <= 2, isValid else { throw .invalid(field: "partition", offset: at) }
    }
}
