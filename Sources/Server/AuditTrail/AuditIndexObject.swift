import AccessModel
import Cryptography
import Primitives

/// The index of consecutive blocks of one chain, for a backup repository. It is sealed like the blocks, and signed
/// because anybody can seal (docs/formats/access.md, "Audit index").
package struct AuditIndexObject: Sendable {
    /// The most that one index covers, roughly.
    package static let blockBytesTarget = 32 << 20
    private static let label = Bytes("spine-audit-index-1".utf8)

    private struct Block: Sendable {
        var sequence: UInt64
        var minutes: ClosedRange<UInt32>
        /// The first four bytes of each.
        var tokens: ArraySlice<UInt8>
    }

    private static let prefixBytes = 4
    private var blocks: [Block] = []

    package init() {}

    /// A search reads every block that has no index, but also every index. So one is written once it would cover an
    /// eighth of the chain, within limits.
    ///
    /// - Parameter indexed: the blocks from the chain's start that indexes cover, and the size of their entries.
    package static func isDue(
        indexed: (blocks: UInt64, bytes: UInt64), copied: (blocks: UInt64, bytes: UInt64)
    ) -> Bool {
        let blocks: UInt64 = min(max(copied.blocks / 8, 32), 1_024)
        let bytes: UInt64 = min(max(copied.bytes / 8, 256 << 10), UInt64(blockBytesTarget))
        return copied.blocks >= indexed.blocks + blocks || copied.bytes >= indexed.bytes + bytes
    }

    package var sequences: ClosedRange<UInt64>? {
        blocks.first.map { $0.sequence...max($0.sequence, blocks[blocks.count - 1].sequence) }
    }

    /// - Parameter block: the one after the last that was added.
    package mutating func add(_ block: AuditBlock) throws {
        let postings = try AuditIndex(of: try block.entries(withUses: false)).postings
        let minutes: [UInt32] = postings.map(\.minute)
        let tokens = Set(postings.map { $0.token.prefix(Self.prefixBytes) })
            .sorted { $0.lexicographicallyPrecedes($1) }
        blocks.append(
            Block(
                sequence: block.checkpoint.sequence,
                minutes: (minutes.min() ?? 0)...(minutes.max() ?? 0),
                tokens: ArraySlice(tokens.joined())))
    }

    /// Whether each of its blocks is selected, by sequence number.
    package func verdicts(for selection: AuditSelection) -> [(sequence: UInt64, isSelected: Bool)] {
        let wanted: [ArraySlice<UInt8>] = selection.tokens.map { $0.prefix(Self.prefixBytes) }
        return blocks.map { block in
            (
                block.sequence,
                block.minutes.overlaps(selection.minutes)
                    && wanted.contains { Self.holds(block.tokens, $0) }
            )
        }
    }

    private static func holds(_ sorted: ArraySlice<UInt8>, _ token: ArraySlice<UInt8>) -> Bool {
        var (low, high) = (0, sorted.count / prefixBytes)
        while low < high {
            let middle: Int = (low + high) / 2
            let found = sorted.dropFirst(middle * prefixBytes).prefix(prefixBytes)
            if found == token { return true }
            if found.lexicographicallyPrecedes(token) { low = middle + 1 } else { high = middle }
        }
        return false
    }

    /// - Parameter name: the object's key, so that a copy under another chain's name is invalid.
    package func encoded(as name: String, signedBy key: SigningKey) throws(CryptoError) -> Bytes {
        var writer = ByteWriter()
        writer.writeRaw(Self.label)
        writer.writeString(name)
        writer.writeString("\(key.signer)")
        writer.writeList(blocks) { writer, block in
            writer.writeVarint(block.sequence)
            writer.write(block.minutes.lowerBound)
            writer.write(block.minutes.upperBound)
            writer.writeLengthPrefixed(block.tokens)
        }
        return writer.bytes + (try key.signature(of: writer.bytes))
    }

    /// - Returns: also the key whose signature it has checked.
    package static func decode(_ bytes: Bytes, named name: String) throws(DecodingFailure) -> (
        index: AuditIndexObject, signer: Signer
    ) {
        let signed = Bytes(bytes.dropLast(64))
        var reader = ByteReader(signed)
        guard try reader.readRaw(count: label.count, "label").elementsEqual(label),
            try reader.readString("name") == name,
            let signer = Signer(parsing: try reader.readString("signer")),
            signer.signed(signed, with: Bytes(bytes.suffix(64)))
        else { throw .invalid(field: "signature", offset: 0) }
        var index = AuditIndexObject()
        for _ in 0..<(try reader.readCount("blocks")) {
            let (offset, sequence) = (reader.offset, try reader.readVarint("sequence"))
            let first = try reader.read(UInt32.self, "first minute")
            let last = try reader.read(UInt32.self, "last minute")
            let tokens = Bytes(try reader.readLengthPrefixed("tokens"))
            guard first <= last, tokens.count.isMultiple(of: prefixBytes) else {
                throw .invalid(field: "block", offset: offset)
            }
            index.blocks.append(
                Block(sequence: sequence, minutes: first...last, tokens: tokens[...]))
        }
        try reader.expectEnd()
        return (index, signer)
    }
}
