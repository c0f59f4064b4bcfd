import AccessControl
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// The steps in group 0 for a keyspace or shard that was created for a restore into the running cluster
/// (docs/decisions/0045-restores-at-scale.md).
struct LiveRestore {
    private let keyspace: KeyspaceID
    private let origin: Placement.Origin
    private let store: any Store

    /// nil for any other keyspace.
    ///
    /// - Parameter store: without access control.
    init?(of keyspace: KeyspaceID, in store: any Store) async throws(EtcdError) {
        guard keyspace.isPlaced else { return nil }
        guard case .success(let report) = await store.keyspaces(linearizable: true, .system) else {
            throw .noLeader
        }
        guard let placement = report.placements.first(where: { $0.group == keyspace.group }),
            placement.origin != .writes
        else { return nil }
        (self.keyspace, origin, self.store) = (keyspace, placement.origin, store)
    }

    /// Adds the keyspace to the backups. This precedes the activation, so that no write can be left out of them.
    func prepareActivation(of restoreID: String) async throws(EtcdError) {
        guard origin == .restoring else { return }
        guard try await phase(of: restoreID) == .verified else {
            throw .precondition(
                "keyspace \(keyspace) has no verified restore \(restoreID) to activate")
        }
        try await store.change(.endRestore(keyspace.whole, keeps: true), .system).get()
    }

    /// Deletes the keyspace with all its shards.
    ///
    /// - Returns: false if it holds another restore.
    func abort(_ restoreID: String) async throws(EtcdError) -> Bool {
        let phase: RestoreProgress.Phase = try await phase(of: restoreID)
        guard phase != .none else { return false }
        // The other shards of a promotion that was interrupted may serve.
        if phase != .active, restoreID.hasPrefix(RestoreProgress.standbyPrefix),
            try await !hasOpened()
        {
            try await store.change(.delete(keyspace.whole), .system).get()
            return true
        }
        // The backups wait for it by now, and would wait for ever if it were emptied.
        guard origin == .restoring else {
            throw .precondition(
                "keyspace \(keyspace.whole) is verified and may serve already; run the restore again, or spinectl keyspace delete"
            )
        }
        try await store.change(.endRestore(keyspace.whole, keeps: false), .system).get()
        return true
    }

    /// A promotion opens keyspace `default` first.
    private func hasOpened() async throws(EtcdError) -> Bool {
        guard store.location(of: .default) == .here else { return true }
        guard
            case .success(let progress) = await store.value(
                .probe(linearizable: true), RequestContext.system.with(.default),
                { $0.restoreProgress })
        else { throw .noLeader }
        return !progress.isStandby
    }

    private func phase(of restoreID: String) async throws(EtcdError) -> RestoreProgress.Phase {
        guard
            case .success(let progress) = await store.value(
                .linearizable, RequestContext.system.with(keyspace), { $0.restoreProgress })
        else { throw .noLeader }
        return progress.restoreID == restoreID ? progress.phase : .none
    }
}
