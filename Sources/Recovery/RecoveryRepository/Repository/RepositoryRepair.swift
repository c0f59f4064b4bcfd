import BackupRepository
import ObjectStorage
import Primitives

/// Takes the objects that are missing or damaged in a repository from its copy. Pruned backups do not return.
package struct RepositoryRepair: Encodable, Sendable {
    private static let problemsMax = 1_000

    package private(set) var manifests = 0
    package private(set) var packs = 0
    package private(set) var otherObjects = 0
    /// What is still wrong with the repository.
    package private(set) var problems: [String] = []

    package init(
        of store: any ObjectStore, from source: any ObjectStore, trust: Trust,
        lockMode: ObjectLock.Mode?, now: UTCTime, workspace: Workspace
    ) async throws {
        let copy = try await Chain(reading: source, trust: trust, workspace: workspace)
        try copy.requireNoFork()
        copy.warnings.forEach(workspace.warn)
        // The time applies to the copy. Here it would exclude every repaired manifest.
        var own = trust
        own.trustedBefore = nil
        let listed = Set(try await StoredManifest.list(in: store).map(\.sequence))
        let damaged =
            listed.isEmpty ? nil : try await Chain(reading: store, trust: own, workspace: workspace)
        if let damaged { try await Self.requireSameHistory(damaged, copy) }

        let required = try await copy.unexpired(at: now).union(
            copy.pinned(by: try await Pin.all(in: store)))
        let kept = try await PruningPlan(copy, required: required) { _ in true }.kept
        let spare = Set(
            copy.entries.indices.filter { !kept.contains($0) }.map { copy.entries[$0].sequence })
        let (gaps, bases) = (
            damaged?.gaps ?? [], Set(damaged?.entries.compactMap(\.base?.sequence) ?? [])
        )
        let wanted = try await RepositoryCopy.manifests(of: copy, after: 0).filter {
            let number = $0.listed.sequence
            return !spare.contains(number) || listed.contains(number) || bases.contains(number)
                || gaps.contains { $0.contains(number) }
        }

        var copier = try await RepositoryCopy(
            replacingDamageIn: store, from: source, lockMode: lockMode, now: now,
            workspace: workspace)
        let successions = Dictionary(
            grouping: try await SuccessionObject.list(in: source), by: \.sequence)
        let intact = Set(damaged?.entries.map(\.sha256) ?? [])
        try await copier.copyDocuments(of: wanted.map(\.listed), in: copy)
        var prepared = Prefetcher(wanted, countMax: 8, bytes: \.bytes) { [copier] in
            try await copier.copyPacks(of: $0.listed, sha256: $0.sha256)
        }
        for (index, (listed, sha256, _)) in wanted.enumerated() {
            workspace.progress("checking manifests", index, of: wanted.count)
            guard let (file, lock, outcomes) = try await prepared.next() else { break }
            copier.count(outcomes)
            for object in successions[listed.sequence] ?? [] {
                try await copier.copy(object, with: file, lock: lock)
            }
            guard !intact.contains(sha256) else { continue }
            try await put(file, sha256: sha256, at: listed.sequence, lock: lock, in: store)
        }
        try await copier.copyOthers(copy.trust, through: wanted.last?.listed.sequence ?? 0)
        (packs, otherObjects) = (copier.packs, copier.others + copier.documents)

        let repaired = try await Chain(reading: store, trust: own, workspace: workspace)
        let checked = Set(wanted.map(\.sha256))
        var verifier = ChainVerifier(repaired, identities: [], workspace: workspace)
        try await verifier.verify(repaired.entries.filter { !checked.contains($0.sha256) })
        var left: [BackupProblem] =
            copier.problems + repaired.problems.map(\.problem) + verifier.problems
        if let lost = repaired.lostTail { left.append(lost) }
        problems = left.prefix(Self.problemsMax).map(\.description)
    }

    /// Never replaces a valid manifest, which a running cluster may have just written.
    private mutating func put(
        _ file: Bytes, sha256: String, at sequence: UInt64, lock: ObjectLock?,
        in store: any ObjectStore
    ) async throws {
        guard try await StoredManifest.find(sequence, sha256: sha256, in: store) == nil else {
            return
        }
        let key = ChainManifest.key(sequence)
        if try await !store.create(key, file, lock: lock) {
            guard try await StoredManifest.find(sequence, in: store) == nil else {
                throw BackupProblem(
                    .swapped, object: key,
                    "\(store) has another valid manifest under this number; if it is forged, move it away and repair again"
                )
            }
            try await store.replace(key, with: file, lock: lock)
        }
        manifests += 1
    }

    /// Compares the manifests that both have, and the links where one has a manifest that the other lacks.
    private static func requireSameHistory(_ damaged: Chain, _ copy: Chain) async throws {
        let refusal = BackupProblem(
            .refused,
            "\(damaged.store) and \(copy.store) hold different histories, so nothing was repaired; see `spinectl backup list --all` for each"
        )
        guard let last = copy.entries.last else { throw copy.problems.first?.problem ?? refusal }
        guard damaged.entries.first?.cluster ?? last.cluster == last.cluster else { throw refusal }
        for (one, other) in [(damaged, copy), (copy, damaged)] {
            let hashes = Dictionary(other.entries.map { ($0.sequence, $0.sha256) }) { $1 }
            for entry in one.entries {
                if let hash = hashes[entry.sequence] {
                    guard hash == entry.sha256 else { throw refusal }
                } else if let hash = hashes[entry.sequence - 1] {
                    guard try await one.manifest(of: entry).previous?.sha256 == hash else {
                        throw refusal
                    }
                }
            }
        }
    }
}

extension Chain {
    /// The runs of absent manifests that pruning does not explain.
    fileprivate var gaps: [ClosedRange<UInt64>] {
        problems.map { sequence, _ in
            (entries.last { $0.sequence < sequence }?.sequence ?? sequence)...sequence
        }
    }
}

extension ObjectStore {
    /// In a bucket with versions, the damaged one stays beneath a delete marker.
    func replace(_ key: String, with bytes: Bytes, lock: ObjectLock?) async throws {
        try await delete(
            ObjectVersion(key: key, id: nil, stored: .now, bytes: 0, isDeleteMarker: false))
        guard try await create(key, bytes, lock: lock) else {
            throw BackupProblem(.swapped, object: key, "another writer stored it during the repair")
        }
    }
}
