import Cryptography
import ObjectStorage
import Primitives

/// A manifest whose signature is valid and whose name is its sequence number.
package struct StoredManifest: Sendable {
    package var manifest: ChainManifest
    /// The SHA-256 of the file as it was written, in hexadecimal.
    package var sha256: String
    package var signer: Signer

    package var link: ChainManifest.Link {
        ChainManifest.Link(
            sequence: manifest.sequence, sha256: sha256, keepUntil: manifest.keepUntil)
    }

    /// - Throws: `BackupProblem` if the object is not such a manifest.
    package static func read(_ sequence: UInt64, version: String?, from store: any ObjectStore)
        async throws
        -> StoredManifest
    {
        let key = ChainManifest.key(sequence)
        switch try await store.read(key, version: version, limit: ChainManifest.fileBytesMax) {
        case .missing:
            throw BackupProblem(.missing, object: key, "is missing, or is not a regular file")
        case .tooLarge:
            throw BackupProblem(
                .malformed, object: key, "exceeds \(ChainManifest.fileBytesMax) bytes")
        case .bytes(let file):
            let document = try SignedDocument(verifying: file, named: key)
            let manifest = try ChainManifest(decoding: document.content, named: key)
            guard manifest.sequence == sequence else {
                throw BackupProblem(
                    .swapped, object: key,
                    "swapped or rolled back: it holds manifest \(manifest.sequence)")
            }
            return StoredManifest(
                manifest: manifest, sha256: Hex.encode(try Crypto.sha256(document.bytes)),
                signer: document.signer)
        }
    }

    /// The oldest version of each manifest, in order.
    ///
    /// - Parameter other: receives every listed key's versions.
    package static func list(
        from first: UInt64 = 1, in store: any ObjectStore,
        other: (_ versions: [ObjectVersion], _ isManifest: Bool) -> Void = { _, _ in }
    ) async throws -> [ListedManifest] {
        var listed: [ListedManifest] = []
        let after = first > 1 ? ChainManifest.key(first - 1) : nil
        try await store.list(prefix: ChainManifest.prefix, after: after) { versions in
            let sequence = ChainManifest.sequence(ofKey: versions[0].key)
            other(versions, sequence != nil)
            guard let sequence, let oldest = versions.first(where: { !$0.isDeleteMarker }) else {
                return
            }
            listed.append(
                ListedManifest(
                    sequence: sequence, version: oldest.id, stored: oldest.stored,
                    bytes: oldest.bytes))
        }
        return listed
    }
}

/// The oldest version of a manifest's object, which is the only one that counts.
package struct ListedManifest: Hashable, Sendable {
    package var sequence: UInt64
    package var version: String?
    /// By the repository's clock.
    package var stored: UTCTime
    package var bytes: Int

    package func read(from store: any ObjectStore) async throws -> StoredManifest {
        try await StoredManifest.read(sequence, version: version, from: store)
    }
}
