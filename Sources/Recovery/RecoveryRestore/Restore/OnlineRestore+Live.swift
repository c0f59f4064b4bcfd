import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import WireProtocol

/// A restore of one keyspace into a running cluster. It touches no other keyspace.
extension OnlineRestore {
    /// Leaves the name free, or with an interrupted run of this restore.
    func prepare(for target: KeyspaceID, within timeout: Duration) async throws {
        guard try await exists(target) else { return }
        let interrupted = try await InterruptedRestore(in: client, only: target)
        guard !interrupted.unfinished.isEmpty else {
            throw SpineError(
                code: .refused,
                message:
                    "keyspace \(target) exists already; give --as another name; nothing was done")
        }
        let ids = Set(interrupted.unfinished.map(\.state.restoreID)).subtracting([
            RestoreProgress.awaitedID
        ])
        if ids == [id] { return }
        guard ids.isEmpty || discardsInterrupted else {
            let isLoad = interrupted.unfinished.contains { $0.state.progress.loadStart != nil }
            let other =
                isLoad
                ? "`spinectl fhir load` with other files, partitions or another user"
                : "restore of another backup or time"
            throw SpineError(
                code: .refused,
                message:
                    """
                    keyspace \(target) holds an interrupted \(other); finish that one, \
                    or give --discard-interrupted; nothing was done
                    """
            )
        }
        try await interrupted.abort()
        try await interrupted.awaitDeletion(of: target.name, timeout: timeout)
    }

    /// Deletes the keyspace, so that its name is free again.
    func rollBack(_ target: KeyspaceID) async {
        do {
            guard try await exists(target) else {
                return workspace.note(Self.deleted(target))
            }
            let interrupted = try await InterruptedRestore(in: client, only: target)
            guard
                interrupted.unfinished.allSatisfy({
                    [id, RestoreProgress.awaitedID].contains($0.state.restoreID)
                })
            else { return }
            try await interrupted.abort()
        } catch {
            workspace.note(
                "failed to roll back keyspace \(target): \(error); run `spinectl backup abort-restore`"
            )
        }
    }

    static func deleted(_ target: KeyspaceID) -> String {
        "keyspace \(target) does not exist. A member that runs short of space deletes an unfinished restore; see `spinectl capacity`"
    }

    func exists(_ keyspace: KeyspaceID) async throws -> Bool {
        try await client.keyspaces()?.contains { $0.name == keyspace.name && !$0.deleting } == true
    }
}
