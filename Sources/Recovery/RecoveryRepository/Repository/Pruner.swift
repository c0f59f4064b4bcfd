import BackupRepository
import Cryptography
import ObjectStorage
import Primitives

/// Deletes the manifests, packs and documents that are past their time, unlocked, unpinned, and not needed by any backup that stays.
package struct Pruner: Sendable {
    /// A pack without a manifest may belong to a point that is still being written, until it is this old.
    private static let orphanSeconds: Int64 = 7 * 86_400
    /// Pruning ends after this many deletions have failed, since the cause is then no single object.
    private static let failuresMax = 20
    /// Manifests that are deleted between two looks for a new pin.
    private static let pinCheckInterval = 20

    /// The oldest point that stays; nil if no point verifies, and nothing was deleted.
    package private(set) var keptPoint: UInt64?
    /// The point that was verified, from which the end of the chain stays.
    package private(set) var verifiedPoint: UInt64?
    package private(set) var manifests = 0
    package private(set) var packs = 0
    /// Copies of documents.
    package internal(set) var documents = 0
    package private(set) var bytes = 0
    /// Packs that are past their time, but locked or under a legal hold.
    package private(set) var locked = 0
    /// Deletions that the repository refused.
    package internal(set) var failures: [String] = []
    package private(set) var pins: [Pin] = []
    /// Manifests that are past their own time, but within a `--keep` that has been raised since.
    package private(set) var extended = 0

    let chain: Chain
    private let isDryRun: Bool
    let workspace: Workspace

    /// - Parameter isDryRun: only count.
    package init(
        _ chain: Chain, identities: [AgeIdentity], now: UTCTime, isDryRun: Bool,
        workspace: Workspace
    ) async throws {
        (self.chain, self.isDryRun, self.workspace) = (chain, isDryRun, workspace)
        try chain.requireNoFork()
        try await Self.requireReadable(
            StoredManifest.list(in: chain.store), besides: chain, "nothing was pruned")
        let entries = chain.entries
        let protection = try await ObjectProtection(chain.store, now: now, workspace: workspace)
        let packKeys = try await packKeys()
        pins = try await Pin.all(in: chain.store)
        let unexpired = try await chain.unexpired(at: now)
        extended = unexpired.count { entries[$0].keepUntil < now }
        let expired = Set(entries.indices).subtracting(unexpired).subtracting(
            chain.pinned(by: pins)
        ).sorted()
        let objects = try await objects(
            expired: Set(expired.flatMap { [entries[$0].key] + packKeys[$0] }),
            named: Set(packKeys.joined()))

        let held = try await protection.protected(
            among: expired.map { index in
                ([entries[index].key] + packKeys[index]).compactMap { objects.expired[$0] }
            })
        let free = zip(expired, held).filter { $1.isEmpty }.map(\.0)
        locked = held.joined().count { $0.hasPrefix(Pack.prefix) }
        let plan = try await PruningPlan(chain, required: Set(entries.indices).subtracting(free)) {
            point in
            var verifier = ChainVerifier(chain, identities: identities, workspace: workspace)
            // An earlier point has the same copies of documents, so reading them would decide nothing.
            try await verifier.verify(
                [chain.base(of: point), point].compactMap(\.self), readsDocuments: false)
            guard let problem = verifier.problems.first else { return true }
            workspace.warn(
                "point \(point.sequence) does not verify, so the one before it stays: \(problem)")
            return false
        }
        guard let base = plan.base,
            let oldest = plan.kept.sorted().map({ entries[$0] }).first(where: { $0.kind == .point })
        else { return }
        (keptPoint, verifiedPoint) = (oldest.sequence, base.sequence)

        let required: Set<Int> = Set(entries.indices).subtracting(free).union([entries.count - 1])
        if let lost = required.subtracting(plan.kept).min() {
            throw BackupProblem(
                .malformed, object: entries[lost].key,
                "it must be kept, but no recovery point leads to it, so nothing was pruned; run `spinectl backup verify`"
            )
        }
        let census = try await DocumentCensus(of: entries, in: chain, workspace)
        // Manifests go first: an interruption leaves a valid chain and some packs for a later run.
        var removed: Set<Int> = []
        for run in plan.deletions(among: entries.count) {
            for index in run {
                if removed.count % Self.pinCheckInterval == 0 { try await requireNoNewPin() }
                let versions = objects.expired[entries[index].key] ?? []
                guard try await delete(versions, last: entries[index].listed.version) else { break }
                removed.insert(index)
            }
        }
        manifests = removed.count
        let needed = Set(entries.indices.filter { !removed.contains($0) }.flatMap { packKeys[$0] })
        var doomed = Set(removed.flatMap { packKeys[$0] }).subtracting(needed).sorted()
            .compactMap { objects.expired[$0] }
        // An invalid manifest's packs are unknown, and would look like orphans. In an incident, orphans are evidence.
        let limit: UTCTime? =
            chain.problems.isEmpty && pins.isEmpty
            ? min(base.listed.stored, now).adding(seconds: -Self.orphanSeconds) : nil
        if let limit {
            let orphans = objects.unnamed.filter { $0.allSatisfy { $0.stored < limit } }
            let held = try await protection.protected(among: orphans.map { [$0] })
            doomed += zip(orphans, held).filter { $1.isEmpty }.map(\.0)
            locked += held.joined().count
        }
        for versions in doomed where try await delete(versions) { packs += 1 }
        try await deleteDocuments(
            in: census, releasedBy: Set(removed.map { entries[$0].sequence }), orphanLimit: limit,
            protection)
        try await deleteCompanions(
            keeping: Set(
                entries.indices.filter { !removed.contains($0) }.map { entries[$0].sequence }),
            protection)
    }

    /// A manifest that the store refuses to read may be intact, and need any other manifest, pack or document.
    ///
    /// - Parameter outcome: for the error.
    static func requireReadable(_ all: [ListedManifest], besides chain: Chain, _ outcome: String)
        async throws
    {
        let known = Set(chain.entries.map(\.sequence))
        for listed in all where !known.contains(listed.sequence) {
            var rest: ListedManifest? = listed
            while let version = rest {
                rest = version.next
                do {
                    _ = try await version.read(from: chain.store)
                } catch let problem as BackupProblem {
                    // The chain reports an invalid one.
                    guard problem.kind == .unreadable else { continue }
                    throw BackupProblem(
                        .unreadable, object: problem.object,
                        "\(problem.reason); \(outcome), because it may need any object. Retrieve it from "
                            + "its archive or allow this role to read it, or run `spinectl backup repair`. "
                            + "If no backup wrote it, delete that version")
                }
            }
        }
    }

    /// Verifying a point can take hours, in which an incident may begin.
    func requireNoNewPin() async throws {
        guard let new = try await Pin.all(in: chain.store).first(where: { !pins.contains($0) })
        else { return }
        throw BackupProblem(
            .refused,
            "pruning has stopped, because pin \(new.name) was placed meanwhile; run it again")
    }

    /// A catalogue is of no use without its last manifest, and later successions repeat an earlier one.
    private mutating func deleteCompanions(
        keeping manifests: Set<UInt64>, _ protection: ObjectProtection
    )
        async throws
    {
        var stale: [[ObjectVersion]] = []
        let last = manifests.max() ?? 0
        try await chain.store.list(prefix: Catalogue.prefix, after: nil) { versions in
            guard let sequence = Catalogue.sequence(ofKey: versions[0].key), sequence < last,
                !manifests.contains(sequence)
            else { return }
            stale.append(versions)
        }
        let successions = try await SuccessionObject.list(in: chain.store)
        let newest: UInt64 = successions.last { manifests.contains($0.sequence) }?.sequence ?? 0
        stale += successions.filter { $0.sequence < newest && !manifests.contains($0.sequence) }
            .map(\.versions)
        for (versions, held) in zip(
            stale, try await protection.protected(among: stale.map { [$0] }))
        where held.isEmpty {
            _ = try await delete(versions)
        }
    }

    /// Of each entry.
    private func packKeys() async throws -> [[String]] {
        var keys: [[String]] = []
        var manifests = Prefetcher(chain.entries, bytes: \.listed.bytes) { [chain] in
            $0.rowCount > 0 ? try await chain.manifest(of: $0).packs.map(\.key) : []
        }
        while let next = try await manifests.next() { keys.append(next) }
        return keys
    }

    /// The versions of the expired objects, and of the packs that no manifest names.
    private func objects(expired: Set<String>, named: Set<String>) async throws -> (
        expired: [String: [ObjectVersion]], unnamed: [[ObjectVersion]]
    ) {
        var found: (expired: [String: [ObjectVersion]], unnamed: [[ObjectVersion]]) = ([:], [])
        for prefix in [ChainManifest.prefix, Pack.prefix] {
            try await chain.store.list(prefix: prefix, after: nil) { versions in
                let key = versions[0].key
                if expired.contains(key) {
                    found.expired[key] = versions
                } else if prefix == Pack.prefix, Pack.isKey(key), !named.contains(key) {
                    found.unnamed.append(versions)
                }
            }
        }
        return found
    }

    /// - Parameter last: the version that the chain uses. It goes last, so that no other takes its place.
    /// - Returns: false if the object is still there.
    mutating func delete(_ versions: [ObjectVersion], last: String? = nil) async throws
        -> Bool
    {
        guard failures.count < Self.failuresMax else { return false }
        let ordered =
            versions.reversed().filter { $0.id != last } + versions.filter { $0.id == last }
        do {
            for version in ordered where !isDryRun { try await chain.store.delete(version) }
        } catch let error as ObjectStoreError {
            failures.append("\(error)")
            return false
        }
        bytes += versions.reduce(0) { $0 + $1.bytes }
        workspace.progress("deleting objects, in bytes", bytes, of: 0)
        return true
    }
}
