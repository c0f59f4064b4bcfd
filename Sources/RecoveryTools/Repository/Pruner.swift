import BackupRepository
import Cryptography
import ObjectStorage
import Primitives

/// Deletes the start of a chain, up to a recovery point that it has verified.
package struct Pruner: Sendable {
    /// A pack without a manifest may belong to a point that is still being written, until it is this old.
    private static let orphanSeconds: Int64 = 7 * 86_400

    /// The oldest point that stays; nil if no point verifies.
    package private(set) var keptPoint: UInt64?
    package private(set) var manifests = 0
    package private(set) var packs = 0
    package private(set) var bytes = 0
    /// Packs that are no longer needed, but still locked.
    package private(set) var locked = 0

    /// - Parameter isDryRun: only count.
    package init(
        _ chain: Chain, identities: [AgeIdentity], now: UTCTime, isDryRun: Bool,
        workspace: Workspace
    ) async throws {
        try chain.requireNoFork()
        let supportsLocks = try await chain.store.supportsLocks()
        func isLocked(_ versions: [ObjectVersion]) async throws -> Bool {
            for version in versions where supportsLocks && !version.isDeleteMarker {
                guard let lock = try await chain.store.lock(of: version), lock.until > now else {
                    continue
                }
                if version != versions[0] {
                    workspace.warn(
                        "\(version.key) stays, because a version laid over it is locked until \(lock.until)"
                    )
                }
                return true
            }
            return false
        }
        // The chain must stay whole, so pruning stops at the first manifest that is needed or locked.
        var expired: [String: [ObjectVersion]] = [:]
        let expiredKeys = Set(chain.entries.prefix { $0.keepUntil < now }.map(\.key))
        try await chain.store.list(prefix: ChainManifest.prefix, after: nil) {
            if expiredKeys.contains($0[0].key) { expired[$0[0].key] = $0 }
        }
        var limit = UInt64.max
        for entry in chain.entries {
            if let versions = expired[entry.key], try await !isLocked(versions) { continue }
            limit = entry.sequence
            break
        }
        guard let point = try await Self.verifiedPoint(through: limit, chain, identities, workspace)
        else { return }
        keptPoint = point.sequence
        let cut = point.archiveFrom ?? point.sequence
        let removed = chain.entries.filter { $0.sequence < cut }
        let released = try await Self.packs(of: removed, chain)
        let kept = try await Self.packs(of: chain.entries.filter { $0.sequence >= cut }, chain)

        // Manifests go first, oldest first: an interruption leaves a valid chain and some packs for the next run.
        var doomed = removed.compactMap { expired[$0.key] }
        manifests = doomed.count
        // An invalid manifest's packs are unknown, and would look like orphans.
        let orphanedBefore =
            chain.problems.isEmpty
            ? min(point.listed.stored, now).adding(seconds: -Self.orphanSeconds) : nil
        try await chain.store.list(prefix: Pack.prefix, after: nil) { versions in
            let key = versions[0].key
            let isOrphan =
                key.hasSuffix(".age") && orphanedBefore.map { versions[0].stored < $0 } == true
            guard !kept.contains(key), released.contains(key) || isOrphan else { return }
            if try await isLocked(versions) {
                locked += 1
            } else {
                doomed.append(versions)
            }
        }
        packs = doomed.count - manifests
        bytes = doomed.joined().reduce(0) { $0 + $1.bytes }
        for (index, versions) in doomed.enumerated() where !isDryRun {
            workspace.progress("deleting objects", index, of: doomed.count)
            // Newest first, so that an overlay never becomes the oldest version.
            for version in versions.reversed() { try await chain.store.delete(version) }
        }
    }

    private static func verifiedPoint(
        through limit: UInt64, _ chain: Chain, _ identities: [AgeIdentity], _ workspace: Workspace
    ) async throws -> Chain.Entry? {
        let spans = chain.spans
        for (index, span) in spans.enumerated().reversed() where span.point.sequence <= limit {
            let point = span.point
            // Later segments may continue only an earlier point.
            guard spans[..<index].allSatisfy({ $0.end <= span.end }) else { continue }
            // A point from one replica is no substitute for an agreed one, or for the base of later segments.
            guard point.isAgreed || point.sequence == chain.entries[0].sequence else { continue }
            var verifier = ChainVerifier(chain, identities: identities, workspace: workspace)
            try await verifier.verify([point])
            guard let problem = verifier.problems.first else { return point }
            workspace.warn(
                "point \(point.sequence) does not verify, so the one before it stays: \(problem)")
        }
        return nil
    }

    private static func packs(of entries: [Chain.Entry], _ chain: Chain) async throws -> Set<String>
    {
        var keys: Set<String> = []
        var manifests = Prefetcher(entries.filter { $0.rowCount > 0 }, bytes: \.listed.bytes) {
            try await chain.manifest(of: $0).packs
        }
        while let packs = try await manifests.next() { keys.formUnion(packs.map(\.key)) }
        return keys
    }
}
