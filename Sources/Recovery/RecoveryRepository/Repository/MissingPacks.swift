import BackupRepository
import ObjectStorage

/// The packs that a chain names and its repository lacks, or has with another size. Finding them takes one listing.
package struct MissingPacks: Sendable {
    /// The manifests that cannot be restored without one.
    package private(set) var manifests: Set<UInt64> = []
    /// One for each manifest that names one.
    package private(set) var problems: [BackupProblem] = []

    package init(in chain: Chain) async throws {
        var stored: Set<Int> = []
        try await chain.store.list(prefix: Pack.prefix, after: nil) { versions in
            for version in versions where !version.isDeleteMarker {
                stored.insert(Self.fingerprint(key: version.key, bytes: version.bytes))
            }
        }
        for entry in chain.entries where entry.lostDocuments > 0 {
            manifests.insert(entry.sequence)
            problems.append(entry.lacking(entry.lostDocuments))
        }
        for entry in chain.entries where !entry.packs.allSatisfy(stored.contains) {
            let manifest = try await chain.manifest(of: entry)
            func isLost(_ pack: Pack) -> Bool {
                !stored.contains(Self.fingerprint(key: pack.key, bytes: pack.bytes))
            }
            let documents: [Pack] = manifest.keyspaces.flatMap { $0.documents?.allPacks ?? [] }
            let needed = (manifest.rowPacks + documents).first(where: isLost)
            if needed != nil { manifests.insert(entry.sequence) }
            problems.append(
                BackupProblem(
                    .missing,
                    object: (needed ?? manifest.packs.first(where: isLost))?.key ?? entry.key,
                    "the pack is missing or has the wrong size"
                        + (needed == nil ? entry.indexAttribution : entry.attribution)))
        }
    }

    /// Smaller than the key, and only valid within this process.
    static func fingerprint(key: String, bytes: Int) -> Int {
        var hasher = Hasher()
        hasher.combine(key)
        hasher.combine(bytes)
        return hasher.finalize()
    }
}

extension Chain.Entry {
    var indexAttribution: String {
        " (an index pack of manifest \(sequence), which still restores, but more slowly)"
    }

    /// Ends the description of a problem with one of the manifest's packs.
    var attribution: String {
        " (named by manifest \(sequence)"
            + (kind == .point ? "; with --point, a restore starts from another point)" : ")")
    }
}
