import BackupRepository
import ObjectStorage
import Primitives
import Synchronization

/// Finds the objects that a lock or a legal hold protects from deletion.
final class ObjectProtection: Sendable {
    private let store: any ObjectStore
    private let supportsLocks: Bool
    private let now: UTCTime
    private let workspace: Workspace
    private let readsLegalHolds = Atomic(true)

    init(_ store: any ObjectStore, now: UTCTime, workspace: Workspace) async throws {
        supportsLocks = try await store.supportsLocks()
        (self.store, self.now, self.workspace) = (store, now, workspace)
    }

    /// - Parameter groups: of objects that are deleted together, each object with its versions.
    /// - Returns: the protected keys of each group.
    func protected(among groups: [[[ObjectVersion]]]) async throws -> [[String]] {
        guard supportsLocks else { return groups.map { _ in [] } }
        let objects = groups.enumerated().flatMap { index, group in group.map { (index, $0) } }
        var results = Prefetcher(objects) { try await self.isProtected($0.1) }
        var keys: [[String]] = groups.map { _ in [] }
        for (done, (index, versions)) in objects.enumerated() {
            workspace.progress("reading locks", done, of: objects.count)
            if try await results.next() == true { keys[index].append(versions[0].key) }
        }
        return keys
    }

    private func isProtected(_ versions: [ObjectVersion]) async throws -> Bool {
        for (index, version) in versions.originalFirst.enumerated() {
            if let lock = try await store.lock(of: version), lock.until > now {
                if index > 0 {
                    workspace.warn(
                        "\(version.key) stays, because a version laid over it is locked until \(lock.until)"
                    )
                }
                return true
            }
            if try await hasLegalHold(version) {
                workspace.warn(
                    "\(version.key) stays with its backup, because it is under a legal hold")
                return true
            }
        }
        return false
    }

    private func hasLegalHold(_ version: ObjectVersion) async throws -> Bool {
        guard readsLegalHolds.load(ordering: .relaxed) else { return false }
        if let isHeld = try await store.hasLegalHold(version) { return isHeld }
        if readsLegalHolds.exchange(false, ordering: .relaxed) {
            workspace.warn(
                "cannot read legal holds in \(store), so a held object may lose the rest of its backup; allow "
                    + "s3:GetObjectLegalHold, as Cluster/iam/prune.json does")
        }
        return false
    }
}
