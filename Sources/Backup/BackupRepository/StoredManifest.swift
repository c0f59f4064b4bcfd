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
        case .unreadable(let reason): throw BackupProblem(.unreadable, object: key, reason)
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

    /// The objects of the manifests in a range, in order.
    ///
    /// - Parameter other: receives every listed key's versions.
    package static func list(
        from first: UInt64 = 1, through last: UInt64 = .max, limit: Int = .max,
        in store: any ObjectStore,
        other: (_ versions: [ObjectVersion], _ isManifest: Bool) -> Void = { _, _ in }
    ) async throws -> [ListedManifest] {
        var listed: [ListedManifest] = []
        func take(_ versions: [ObjectVersion]) -> Bool {
            let sequence = ChainManifest.sequence(ofKey: versions[0].key)
            guard sequence ?? 0 <= last else { return false }
            other(versions, sequence != nil)
            if let sequence, let entry = ListedManifest(sequence, among: versions.originalFirst) {
                listed.append(entry)
            }
            return listed.count < limit
        }
        if first == last {
            let versions = try await store.versions(of: ChainManifest.key(first))
            if !versions.isEmpty { _ = take(versions) }
        } else {
            let after = first > 1 ? ChainManifest.key(first - 1) : nil
            try await store.list(prefix: ChainManifest.prefix, after: after, while: take)
        }
        return listed
    }

    /// The first valid version of one manifest.
    ///
    /// - Parameter sha256: accept only the version with this hash.
    /// - Returns: nil if there is none.
    package static func find(
        _ sequence: UInt64, sha256: String? = nil, in store: any ObjectStore
    ) async throws -> StoredManifest? {
        var entry: ListedManifest? = ListedManifest(
            sequence: sequence, stored: UTCTime(microseconds: 0), bytes: 0)
        if store.hasVersions {
            let versions = try await store.versions(of: ChainManifest.key(sequence))
            entry = ListedManifest(sequence, among: versions.originalFirst)
        }
        return try await entry?.first(in: store) { $0.sha256 == sha256 ?? $0.sha256 }?.stored
    }
}

/// One version of a manifest's object, and the versions to try if it is not the original.
package struct ListedManifest: Hashable, Sendable {
    package var sequence: UInt64
    package var version: String?
    /// By the repository's clock.
    package var stored: UTCTime
    package var bytes: Int
    package var isMultipart = false
    private(set) var alternatives: [ListedManifest] = []

    private var candidates: [ListedManifest] {
        var first = self
        first.alternatives = []
        return [first] + alternatives
    }

    /// Without the versions that may have been written at `time` or later; nil if none is left.
    package func stored(before time: UTCTime) -> ListedManifest? {
        ListedManifest(candidates.filter { $0.stored < time && !$0.isMultipart })
    }

    /// Reads this version only.
    package func read(from store: any ObjectStore) async throws -> StoredManifest {
        try await StoredManifest.read(sequence, version: version, from: store)
    }

    /// The first version that is a valid manifest and meets the condition.
    package func first(
        in store: any ObjectStore, where isWanted: (StoredManifest) -> Bool = { _ in true }
    ) async throws -> (listed: ListedManifest, stored: StoredManifest)? {
        for candidate in candidates {
            do {
                let stored = try await candidate.read(from: store)
                if isWanted(stored) { return (candidate, stored) }
            } catch is BackupProblem {
                continue
            }
        }
        return nil
    }

    /// The same object without this version; nil if it has no other.
    package var next: ListedManifest? { ListedManifest(alternatives) }
}

extension ListedManifest {
    fileprivate init?(_ sequence: UInt64, among versions: [ObjectVersion]) {
        self.init(
            versions.map {
                ListedManifest(
                    sequence: sequence, version: $0.id, stored: $0.stored, bytes: $0.bytes,
                    isMultipart: $0.isMultipart)
            })
    }

    private init?(_ candidates: [ListedManifest]) {
        guard let first = candidates.first else { return nil }
        self = first
        alternatives = Array(candidates.dropFirst())
    }
}
