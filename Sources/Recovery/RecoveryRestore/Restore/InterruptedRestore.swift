import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import Transfers
import WireProtocol

/// The state that online restores have left in a cluster's keyspaces and shards.
package struct InterruptedRestore {
    /// A keyspace, or one shard of a sharded keyspace.
    package struct Part {
        package var name: String
        /// The name of the keyspace that it belongs to.
        var keyspace: String
        var isBuiltIn: Bool
        /// It was created for a restore into the running cluster, and an abort deletes it.
        package var isProvisional: Bool
        package var state: RestoreState
        /// Of its keyspace.
        var incarnation: UInt64

        /// A restore has left it out, and keeps it closed.
        var isLeftOut: Bool { state.restoreID == RestoreProgress.notRestoredID }
        var isDeletedByAbort: Bool { isProvisional || state.isStandby && !isBuiltIn }
    }

    private static let emptyID = "opened empty"

    private let client: SpineClient
    /// The built-in keyspaces first.
    let parts: [Part]

    package init(in client: SpineClient, only: KeyspaceID? = nil) async throws {
        self.client = client
        let listed =
            try await client.keyspaces()?.filter { !$0.deleting }
            ?? KeyspaceID.all.map { id in .with { ($0.name, $0.builtIn) = (id.name, true) } }
        var parts: [Part] = []
        for keyspace in listed
        where keyspace.name != KeyspaceID.system.name
            && keyspace.name == only?.name ?? keyspace.name
        {
            for part in keyspace.shards.isEmpty ? [keyspace] : keyspace.shards where !part.deleting
            {
                parts.append(
                    Part(
                        name: part.name, keyspace: keyspace.name, isBuiltIn: keyspace.builtIn,
                        isProvisional: keyspace.restoring,
                        state: try await client.restoreState(keyspace: part.name),
                        incarnation: keyspace.incarnation))
            }
        }
        self.parts = parts.filter(\.isBuiltIn) + parts.filter { !$0.isBuiltIn }
    }

    package var unfinished: [Part] { parts.filter { $0.state.isUnfinished && !$0.isLeftOut } }

    /// Whether a keyspace serves restored data.
    func serves(otherThan restoreID: String? = nil) -> Bool {
        parts.contains { $0.state.progress.phase == .active && $0.state.restoreID != restoreID }
    }

    /// Opens the parts of a keyspace that were left out. It is a restore of nothing, so that the source's revisions are not used again.
    ///
    /// - Returns: their names.
    package func openEmpty(_ keyspace: String) async throws -> [String] {
        let own = parts.filter { $0.keyspace == keyspace }
        let closed = own.filter {
            $0.isLeftOut || $0.state.isUnfinished && $0.state.restoreID == Self.emptyID
        }.map(\.name)
        guard !closed.isEmpty else {
            throw SpineError(
                code: .refused,
                message: own.isEmpty
                    ? "keyspace \(keyspace) does not exist; `spinectl keyspace create` opens it empty"
                    : "keyspace \(keyspace) serves, or is in the middle of a restore; nothing was done"
            )
        }
        for name in closed {
            _ = try await client.beginRestore(
                keyspace: name, restoreID: Self.emptyID, revision: 1, compactRevision: 0,
                keepsOtherRestore: false)
            _ = try await client.finishRestore(
                keyspace: name, restoreID: Self.emptyID, rowCount: 0, digest: LogicalDigest().bytes)
            _ = try await client.activateRestore(
                keyspace: name, restoreID: Self.emptyID, metadata: KeyspaceMetadata())
        }
        return closed
    }

    /// The cluster does not record whether the restore or an operator has created these.
    package var createdKeyspaces: [String] {
        Set(parts.filter { !$0.isBuiltIn && !$0.isDeletedByAbort }.map(\.keyspace)).sorted()
    }

    func requireNoneServes(of abandoned: [Part]) throws(SpineError) {
        let (ids, states) = (abandoned.map(\.state.restoreID), parts.map(\.state.progress))
        guard let index = OnlineRestorePlan.firstServing(ids, in: states) else { return }
        throw SpineError(
            code: .refused,
            message: "keyspace \(parts[index].name) already serves the restored data; run the same "
                + "`backup restore` again to finish; nothing was done")
    }

    /// Empties and opens every unfinished part. One that a finished restore has left out stays closed.
    package func abort() async throws {
        try requireNoneServes(of: unfinished)
        guard serves() else { return try await abort(parts.filter(\.state.isUnfinished)) }
        let listed = try await client.clusterSettings().notRestored
        let kept = unfinished.filter { !$0.isProvisional && listed.contains($0.name) }.map(\.name)
        for name in kept { try await client.leaveUnrestored(name) }
        try await abort(unfinished.filter { !kept.contains($0.name) })
    }

    /// The built-in keyspaces open last, so that an interrupted abort does not look like an empty cluster.
    /// Only the first verified part goes before all, because its activation may still be on its way. If that has arrived,
    /// the abort fails before it has emptied any other.
    private func abort(_ aborted: [Part]) async throws {
        var (deleted, order): (Set<String>, [Part]) = ([], aborted.reversed())
        if let first = order.lastIndex(where: { $0.state.progress.phase == .verified }) {
            order.insert(order.remove(at: first), at: 0)
        }
        for part in order
        where !part.isDeletedByAbort || deleted.insert(part.keyspace).inserted {
            _ = try await client.abortRestore(keyspace: part.name, restoreID: part.state.restoreID)
        }
    }

    /// Deletes a keyspace that a discarded restore has created. One that cannot be deleted is emptied and opened.
    func discard(_ keyspace: String, restoreID: String, timeout: Duration, workspace: Workspace)
        async throws
    {
        var own = parts.filter { $0.keyspace == keyspace }
        guard !own.contains(where: \.isBuiltIn) else { return try await abort(own) }
        do throws(SpineError) {
            // Only an empty shard can begin a restore, and it then takes no writes. So no record is deleted.
            for index in own.indices where !own[index].state.isUnfinished {
                own[index].state = try await client.beginRestore(
                    keyspace: own[index].name, restoreID: restoreID, revision: 1,
                    compactRevision: 0,
                    historyFloor: nil, skippedRevisions: .none, keepsOtherRestore: true)
            }
            _ = try await client.deleteKeyspace(keyspace)
        } catch {
            guard error.code != .outcomeUnknown, error.code != .unavailable else { throw error }
            try await abort(own.filter(\.state.isUnfinished))
            workspace.warn(
                "keyspace \(keyspace) no longer holds the interrupted restore, but was not deleted: \(error)"
            )
            return
        }
        try await awaitDeletion(of: keyspace, timeout: timeout)
        workspace.note("keyspace \(keyspace) of the interrupted restore deleted")
    }

    func awaitDeletion(of keyspace: String, timeout: Duration) async throws {
        let deadline = ContinuousClock.now + timeout
        while try await client.keyspaces()?.contains(where: { $0.name == keyspace }) == true {
            guard ContinuousClock.now < deadline else {
                throw SpineError(
                    code: .unavailable,
                    message: "keyspace \(keyspace) of the interrupted restore is still being "
                        + "deleted; start every member, and run this command again")
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}

extension RestoreState {
    /// For `OnlineRestorePlan`, which does not use the digest.
    var progress: RestoreProgress {
        let phases: [String: RestoreProgress.Phase] = [
            "none": .none, "verified": .verified, "active": .active,
        ]
        return RestoreProgress(
            phase: phases[phase] ?? .loading,
            restoreID: restoreID, nextSequence: nextSequence, rowCount: rowCount, digest: .init())
    }
}
