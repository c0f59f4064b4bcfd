import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// Checks that a revert writes to the keyspaces whose history it has read, and not to later ones with their names.
package struct RevertedKeyspaces {
    /// By name, the identities in the backup that is read.
    private var archived: [String: String] = [:]
    /// By name, the identities of the cluster's keyspaces. nil where a restore has replaced the identity.
    private var live: [String: String?] = [:]
    private let client: SpineClient

    /// Rejects a period that concerns a keyspace which the archive shows to be deleted, unless the revert can leave
    /// that keyspace out.
    ///
    /// - Parameter isRestored: whether the cluster was restored from the backups. Only shard maps keep their incarnations then.
    package init(
        undoing period: ClosedRange<UTCTime>, selection: RecordScope, plan: RestorePlan,
        source: ChainSource, client: SpineClient,
        isRestored: Bool, workspace: Workspace
    ) async throws {
        self.client = client
        for keyspace in try WholeKeyspace.all(in: source) {
            archived[keyspace.id.name] = keyspace.identity(in: source)
        }
        for state in try await client.keyspaces() ?? [] where !state.deleting && !state.builtIn {
            let identity: String = KeyspaceCreation.identity(
                of: state.name, KeyspaceCreation(replicas: 0, incarnation: state.incarnation))
            live.updateValue(
                isRestored && state.shards.isEmpty ? nil : identity, forKey: state.name)
        }
        for (name, lastSeen) in Self.deleted(during: period, plan, source, selection) {
            let isReused = archived[name] != nil || live[name] != nil
            guard selection.keyspace == nil, !isReused else {
                throw Self.refusal(
                    name, "was deleted after \(lastSeen)",
                    andCreated: isReused)
            }
            workspace.warn("keyspace \(name) is left out, because a revert cannot bring it back")
        }
    }

    /// Rejects a keyspace that the cluster has deleted since.
    func check(_ keyspace: KeyspaceID) async throws {
        guard keyspace.isPlaced else { return }
        guard let identity = live[keyspace.name] else {
            throw Self.refusal(keyspace.name, "has been deleted", andCreated: false)
        }
        let isSame =
            if let identity { identity == archived[keyspace.name] } else {
                try await client.restoreState(keyspace: keyspace.name).phase == "active"
            }
        guard isSame else {
            throw Self.refusal(keyspace.name, "has been deleted", andCreated: true)
        }
    }

    /// The selected keyspaces that `source` no longer has, and that were written or deleted in the period.
    private static func deleted(
        during period: ClosedRange<UTCTime>, _ plan: RestorePlan, _ source: ChainSource,
        _ selection: RecordScope
    ) -> [(name: String, lastSeen: UTCTime)] {
        let kept = Set(source.parts.map(\.family))
        var found: [String: UTCTime] = [:]
        for part in plan.keyspacesEver
        where !kept.contains(part.family)
            && part.keyspaceName == selection.keyspace?.name ?? part.keyspaceName
        {
            let holders = plan.manifests.filter { !$0.parts(of: part.family).isEmpty }
            guard let lastSeen = holders.last?.covered, period.lowerBound <= lastSeen else {
                continue
            }
            let isWritten = holders.contains { entry in
                period.lowerBound <= entry.lastWrite
                    && entry.parts(of: part.family).compactMap(\.firstWrite)
                        .contains { $0 <= period.upperBound }
            }
            if isWritten || lastSeen < period.upperBound { found[part.keyspaceName] = lastSeen }
        }
        return found.sorted { $0.key < $1.key }.map { ($0, $1) }
    }

    private static func refusal(_ name: String, _ deletion: String, andCreated: Bool)
        -> BackupProblem
    {
        BackupProblem(
            .refused,
            "keyspace \(name) \(deletion)\(andCreated ? " and created again" : ""), so a revert cannot undo this period in it; nothing was written. "
                + "To get its earlier records, restore them into another cluster, or into this one with `backup restore --as`. To revert other records, choose another --keyspace or a later --from"
        )
    }
}
