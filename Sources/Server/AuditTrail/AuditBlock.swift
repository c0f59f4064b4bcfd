import AccessModel
import Cryptography
import Primitives

/// The signed header of a block. It commits to the block's entries and to every earlier block
/// (docs/formats/access.md).
package struct AuditCheckpoint: Hashable, Sendable {
    private static let label = Bytes("spine-audit-1".utf8)

    package var cluster: UInt64 = 0
    /// The member that recorded the entries.
    package var member: UInt64 = 0
    /// From 1.
    package var sequence: UInt64 = 0
    /// The number of the block's last entry; entries are numbered from 1 across blocks.
    package var lastEntry: UInt64 = 0
    /// The size of all entries through this block.
    package var totalBytes: UInt64 = 0
    package var previousHash = Bytes(repeating: 0, count: 32)
    package var entriesHash: Bytes = []
    package var signer = ""
    package var signature: Bytes = []

    init() {}

    /// No chain counts this far, and sums of smaller counters cannot overflow.
    package static let counterMax: UInt64 = 1 << 55

    package var isInRange: Bool { max(sequence, lastEntry, totalBytes) < Self.counterMax }

    /// Can be encoded and decoded, but nobody has signed it.
    package static var blank: AuditCheckpoint {
        var blank = AuditCheckpoint()
        (blank.entriesHash, blank.signature) = (blank.previousHash, Bytes(repeating: 0, count: 64))
        return blank
    }

    var signedBytes: Bytes {
        var writer = ByteWriter()
        writer.writeRaw(Self.label)
        for number in [cluster, member, sequence, lastEntry, totalBytes] { writer.write(number) }
        writer.writeRaw(previousHash)
        writer.writeRaw(entriesHash)
        writer.writeString(signer)
        return writer.bytes
    }

    package var encoded: Bytes { signedBytes + signature }

    package func hash() throws(CryptoError) -> Bytes { try Crypto.sha256(signedBytes) }

    /// `SEQUENCE:HASH`, which an auditor keeps outside the cluster.
    package func reference() throws(CryptoError) -> String {
        "\(sequence):\(Hex.encode(try hash()))"
    }

    /// The same for both blocks, if a member has appended its entries to a second chain after an unknown outcome.
    package var batch: Bytes { entriesHash + withUnsafeBytes(of: member, Bytes.init) }

    package var hasValidSignature: Bool {
        Signer(parsing: signer)?.signed(signedBytes, with: signature) ?? false
    }

    /// Reads the start of an encoded checkpoint or block.
    package init(prefixOf bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        try self.init(decoding: &reader)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.readRaw(count: Self.label.count, "label").elementsEqual(Self.label) else {
            throw .invalid(field: "label", offset: 0)
        }
        cluster = try reader.read(UInt64.self, "cluster")
        member = try reader.read(UInt64.self, "member")
        sequence = try reader.read(UInt64.self, "sequence")
        lastEntry = try reader.read(UInt64.self, "lastEntry")
        totalBytes = try reader.read(UInt64.self, "totalBytes")
        previousHash = Bytes(try reader.readRaw(count: 32, "previousHash"))
        entriesHash = Bytes(try reader.readRaw(count: 32, "entriesHash"))
        signer = try reader.readString("signer")
        signature = Bytes(try reader.readRaw(count: 64, "signature"))
    }
}

/// The entries that one member appended at once.
package struct AuditBlock: Sendable {
    package let checkpoint: AuditCheckpoint
    let encodedEntries: Bytes

    /// - Parameter entries: `count` entries, as `AuditEntry.encode` wrote them.
    package init(
        entries: Bytes, count: Int, after previous: AuditCheckpoint?, cluster: UInt64,
        member: UInt64,
        key: SigningKey
    ) throws(CryptoError) {
        var next = previous ?? AuditCheckpoint()
        if let previous { next.previousHash = try previous.hash() }
        (next.cluster, next.member, next.signer) = (cluster, member, "\(key.signer)")
        next.sequence += 1
        next.lastEntry += UInt64(count)
        next.totalBytes += UInt64(entries.count)
        next.entriesHash = try Crypto.sha256(entries)
        next.signature = try key.signature(of: next.signedBytes)
        (checkpoint, encodedEntries) = (next, entries)
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        checkpoint = try AuditCheckpoint(decoding: &reader)
        encodedEntries = Bytes(bytes.suffix(reader.remaining))
    }

    package var encoded: Bytes { checkpoint.encoded + encodedEntries }

    /// The parameters are those of `AuditEntry.init(decoding:)`.
    package func entries(withUses: Bool = true, defersUses: Bool = false) throws(DecodingFailure)
        -> [AuditEntry]
    {
        var reader = ByteReader(encodedEntries)
        var entries: [AuditEntry] = []
        while reader.remaining > 0 {
            entries.append(
                try AuditEntry(decoding: &reader, withUses: withUses, defersUses: defersUses))
        }
        return entries
    }
}
