import Cryptography
import Foundation
import Primitives
import RecordModel

/// The part of a manifest that only an identity opens.
///
/// Row digests are here because they are not cryptographic: in clear text, the digest of a small segment would
/// confirm a guess at its records. The manifest states a salted hash of each instead.
package struct SealedDetails: Sendable {
    private static let version: UInt8 = 1
    /// Equal neighbours are stored once. With general compression, the length would reveal more of the keys.
    private static let versionWithRuns: UInt8 = 2

    package struct Keyspace: Equatable, Sendable {
        package var digest: LogicalDigest
        package var metadata: KeyspaceMetadata
        /// False for a segment that lists only the leases that its rows name.
        package var hasAllLeases: Bool
        /// Of each pack of a point.
        package var lastKeys: [Bytes]
    }

    var salt: Bytes
    /// In the manifest's order.
    package var keyspaces: [Keyspace]
    /// `ArchivedPolicy.encoded`, if the manifest includes it.
    package var policy: Bytes?

    init(keyspaces: [Keyspace], policy: Bytes? = nil) throws(CryptoError) {
        salt = try Crypto.randomBytes(32)
        self.keyspaces = keyspaces
        self.policy = policy
    }

    func commitment(_ index: Int, rowCount: UInt64) throws(CryptoError) -> String {
        var writer = ByteWriter()
        writer.writeRaw(salt)
        writer.writeBigEndian(rowCount)
        writer.writeRaw(keyspaces[index].digest.bytes)
        return Hex.encode(try Crypto.sha256(writer.bytes))
    }

    func sealed(to recipients: [AgeRecipient]) throws(CryptoError) -> String {
        var writer = ByteWriter()
        writer.write(Self.versionWithRuns)
        writer.writeRaw(salt)
        var rest = keyspaces[...]
        while let keyspace = rest.first {
            let length = rest.prefix { $0 == keyspace }.count
            writer.writeVarint(UInt64(length))
            keyspace.encode(into: &writer)
            rest.removeFirst(length)
        }
        if let policy { writer.writeLengthPrefixed(policy) }
        return Data(try Age.encrypt(writer.bytes, to: recipients)).base64EncodedString()
    }

    package init(opening manifest: ChainManifest, with identities: [AgeIdentity])
        throws(BackupProblem)
    {
        let object = ChainManifest.key(manifest.sequence)
        do {
            let file = Bytes(Data(base64Encoded: manifest.sealed) ?? Data())
            try self.init(
                try Age.decrypt(file, with: identities), count: manifest.keyspaces.count,
                hasPolicy: manifest.policy?.isIncluded == true)
        } catch AgeError.wrongIdentity {
            throw BackupProblem(
                .wrongKey, object: object,
                "wrong key: it is sealed to \(manifest.recipients.prefix(4).joined(separator: ", ")), and "
                    + "the identity given is that of "
                    + identities.prefix(4).map { "\($0.recipient)" }.joined(separator: ", "))
        } catch {
            throw BackupProblem(.malformed, object: object, "its sealed part is invalid: \(error)")
        }
        for (index, keyspace) in manifest.keyspaces.enumerated()
        where (try? commitment(index, rowCount: keyspace.rowCount)) != keyspace.stateDigest {
            throw BackupProblem(
                .digestMismatch, object: object,
                "the state digest of keyspace \(keyspace.name) does not match its sealed part")
        }
    }

    private init(_ bytes: Bytes, count: Int, hasPolicy: Bool) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.version || version == Self.versionWithRuns else {
            throw .unsupportedVersion(UInt64(version))
        }
        salt = Bytes(try reader.readRaw(count: 32, "salt"))
        keyspaces = []
        while keyspaces.count < count {
            let offset = reader.offset
            let length: UInt64 = version == Self.version ? 1 : try reader.readVarint("run")
            guard 1...UInt64(count - keyspaces.count) ~= length else {
                throw .invalid(field: "run", offset: offset)
            }
            keyspaces += repeatElement(try Keyspace(decoding: &reader), count: Int(length))
        }
        if hasPolicy { policy = Bytes(try reader.readLengthPrefixed("policy")) }
        try reader.expectEnd()
    }
}

extension SealedDetails.Keyspace {
    func encode(into writer: inout ByteWriter) {
        writer.writeRaw(digest.bytes)
        writer.write(hasAllLeases)
        writer.writeLengthPrefixed(metadata.encoded)
        writer.writeVarint(UInt64(lastKeys.count))
        for key in lastKeys { writer.writeLengthPrefixed(key) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        digest = LogicalDigest(
            high: try reader.readBigEndian(UInt64.self, "digest"),
            low: try reader.readBigEndian(UInt64.self, "digest"))
        hasAllLeases = try reader.readBool("hasAllLeases")
        metadata = try KeyspaceMetadata(decoding: try reader.readLengthPrefixed("metadata"))
        lastKeys = []
        for _ in 0..<(try reader.readCount("lastKeys")) {
            lastKeys.append(Bytes(try reader.readLengthPrefixed("lastKey")))
        }
    }
}
