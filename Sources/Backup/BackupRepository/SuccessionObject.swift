import Cryptography
import ObjectStorage
import Primitives

/// A signing key's succession in a repository. Its name points to a manifest that the key was about to sign
/// (docs/formats/repository.md, "Successions").
package struct SuccessionObject: Sendable {
    private static let prefix = "signers/"

    package let sequence: UInt64
    package let signer: Signer
    package let versions: [ObjectVersion]

    static func key(_ sequence: UInt64, _ signer: Signer) -> String {
        "\(prefix)\(ChainManifest.key(sequence).dropFirst(ChainManifest.prefix.count).prefix(12))-\(signer.description.suffix(64))"
    }

    /// In the order of the chain.
    package static func list(in store: any ObjectStore) async throws -> [SuccessionObject] {
        var found: [SuccessionObject] = []
        try await store.list(prefix: prefix, after: nil) { versions in
            let name = versions[0].key
            guard let sequence = UInt64(name.dropFirst(prefix.count).prefix(12)),
                let signer = Signer(parsing: String(name.suffix(64))),
                key(sequence, signer) == name
            else { return }
            found.append(SuccessionObject(sequence: sequence, signer: signer, versions: versions))
        }
        return found
    }

    /// nil if the version is not a succession that ends with `signer`.
    package func read(_ version: ObjectVersion, from store: any ObjectStore) async throws
        -> KeySuccession?
    {
        guard
            case .bytes(let file) = try await store.read(
                version.key, version: version.id, limit: KeySuccession.bytesMax),
            let succession = try? KeySuccession(decoding: file),
            succession.steps.last?.new == signer
        else { return nil }
        return succession
    }
}
