import Cryptography
import ObjectStorage
import Primitives
import SnapshotArchive

/// Consecutive blocks in a backup repository: an age file around their size and one zstd frame.
package enum AuditObject {
    package static let prefix = "audit/"
    package static let blocksMax = 4_096
    /// An object is closed once its blocks exceed this size.
    package static let bytesTarget = 8 << 20
    private static let bytesMax = 64 << 20

    /// Names one cluster's log. A cluster that is founded again has another first signing key.
    private static func logName(of checkpoint: AuditCheckpoint, _ succession: KeySuccession)
        -> String
    {
        String(checkpoint.cluster, radix: 16) + "-"
            + (succession.steps.first?.old.description ?? checkpoint.signer).suffix(8)
    }

    package static func key(
        first: AuditCheckpoint, last: AuditCheckpoint, succession: KeySuccession
    ) -> String {
        func padded(_ number: UInt64) -> String {
            String(repeating: "0", count: max(0, 12 - "\(number)".count)) + "\(number)"
        }
        return
            "\(prefix)\(logName(of: first, succession)).\(padded(first.sequence))-\(padded(last.sequence)).age"
    }

    package static func seal(
        _ blocks: [Bytes], succession: KeySuccession, to recipients: [AgeRecipient]
    ) throws -> Bytes {
        var content = ByteWriter()
        if !succession.steps.isEmpty { content.writeLengthPrefixed(succession.encoded) }
        for block in blocks { content.writeLengthPrefixed(block) }
        var file = ByteWriter()
        file.write(UInt32(content.count))
        file.writeRaw(try Zstandard.compress(content.bytes))
        return try Age.encrypt(file.bytes, to: recipients)
    }

    package static func open(_ file: Bytes, with identities: [AgeIdentity]) throws -> (
        blocks: [Bytes], succession: Bytes
    ) {
        let plain = try Age.decrypt(file, with: identities)
        var header = ByteReader(plain)
        let size = Int(try header.read(UInt32.self, "size"))
        guard size <= bytesMax else { throw DecodingFailure.invalid(field: "size", offset: 0) }
        var reader = ByteReader(
            try Zstandard.decompress(plain.suffix(header.remaining), size: size).get())
        var blocks: [Bytes] = []
        while reader.remaining > 0 { blocks.append(Bytes(try reader.readLengthPrefixed("block"))) }
        let succession: Bytes =
            blocks.first?.starts(with: KeySuccession.label) == true ? blocks.removeFirst() : []
        return (blocks, succession)
    }

    /// Every stored version of every object, in the order of the blocks, by log. Delete markers are ignored.
    package static func list(in store: any ObjectStore) async throws -> [String: [ObjectVersion]] {
        var logs: [String: [ObjectVersion]] = [:]
        try await store.list(prefix: prefix, after: nil) { versions in
            for version in versions where !version.isDeleteMarker && version.key.hasSuffix(".age") {
                let name = version.key.dropFirst(prefix.count).prefix { $0 != "." }
                logs[String(name), default: []].append(version)
            }
        }
        return logs
    }

    package static func read(
        _ version: ObjectVersion, from store: any ObjectStore
    ) async throws -> Bytes? {
        guard
            case .bytes(let file) = try await store.read(
                version.key, version: version.id, limit: bytesMax)
        else { return nil }
        return file
    }
}
