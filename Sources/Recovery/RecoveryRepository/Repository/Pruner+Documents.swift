import BackupRepository
import ObjectStorage
import Primitives
import RecordModel

extension Pruner {
    /// Copies whose locks are read at once.
    private static let copiesPerBatch = 1_000

    /// Deletes the copies of documents that no remaining manifest lists, and those that a better copy has superseded.
    /// A point that is still being written has extended the locks of those that it reuses.
    ///
    /// - Parameters:
    ///   - census: of the whole chain, from before any deletion.
    ///   - removed: the sequence numbers of the manifests that this run has deleted.
    ///   - orphanLimit: a copy that no manifest has listed goes if it was stored before this time.
    mutating func deleteDocuments(
        in census: DocumentCensus, releasedBy removed: Set<UInt64>, orphanLimit: UTCTime?,
        _ protection: ObjectProtection
    ) async throws {
        var census = census
        if let problem = census.unreadable.first(where: { !removed.contains($0.key) })?.value {
            return failures.append("no document can go, since any may be needed: \(problem)")
        }
        // Manifests that are new, or have another signer, share the same copies.
        let known = Set(chain.entries.map(\.sequence))
        let all: [ListedManifest] = try await StoredManifest.list(in: chain.store)
        try await Self.requireReadable(all, besides: chain, "no document was pruned")
        for listed in all where !known.contains(listed.sequence) {
            let lists = try await listed.first(in: chain.store)?.stored.manifest.documentLists
            try await census.add((lists ?? []).map { (listed.sequence, $0) })
        }
        let store = DocumentCopies(in: chain.store)
        var (next, doomed) = (try census.next(), [DocumentCopies.Copy]())
        try await store.forEach { id, copies in
            var (needed, isReleased) = ([DocumentObject](), false)
            while let listed = next, !id.lexicographicallyPrecedes(listed.object.id) {
                if listed.object.id == id {
                    isReleased = true
                    if !listed.manifests.isSubset(of: removed) { needed.append(listed.object) }
                }
                next = try census.next()
            }
            if needed.isEmpty {
                doomed += copies.filter { copy in
                    isReleased
                        || copy.versions.values.joined().allSatisfy {
                            $0.stored < orphanLimit ?? $0.stored
                        }
                }
            } else if needed.count == 1, copies.count > 1, pins.isEmpty {
                do {
                    let best = try await store.find(needed[0], among: copies, readsContent: true)
                    doomed += copies.filter { $0.number != best.number }
                } catch is BackupProblem {}
            }
            guard doomed.count >= Self.copiesPerBatch else { return }
            try await delete(exchange(&doomed, with: []), protection)
        }
        try await delete(doomed, protection)
    }

    private mutating func delete(_ copies: [DocumentCopies.Copy], _ protection: ObjectProtection)
        async throws
    {
        guard !copies.isEmpty else { return }
        try await requireNoNewPin()
        // The last part goes first, so that an interruption leaves what looks like an interrupted upload.
        let parts: [[[ObjectVersion]]] = copies.map {
            $0.versions.sorted { $0.key > $1.key }.map(\.value)
        }
        next: for (objects, held) in zip(parts, try await protection.protected(among: parts))
        where held.isEmpty {
            for versions in objects where try await !delete(versions) { continue next }
            documents += 1
        }
    }
}
