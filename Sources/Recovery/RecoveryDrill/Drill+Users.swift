import AccessModel
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol

/// The check of the restored users and roles.
extension Drill {
    func checkUsers(of backup: Policy?, at client: SpineClient) async throws {
        guard let backup else {
            return record(
                "Users", .warn, principle: 4,
                "The backup has no users: authentication was off in the source cluster.")
        }
        let response = try await client.readAccess(
            MethodPath.Access.getPolicy, Spine_V1_AccessRequest(), Spine_V1_AccessPolicy.self)
        let served = try Policy(decoding: Bytes(response.policy))
        let old = served.users.filter { $0.key != Policy.rootUser }
        report.users = old.sorted { $0.key < $1.key }.map {
            DrillReport.User(name: $0.key, roles: $0.value.roles.sorted())
        }
        report.roles = served.roles.keys.sorted()
        let isRestored =
            served.isEnabled && served.roles == backup.roles
            && response.recordPolicy == backup.enforcesRecordPolicy
            && old.mapValues(\.roles)
                == backup.users.filter { $0.key != Policy.rootUser }.mapValues(\.roles)
            && old.values.allSatisfy { $0.isLocked && $0.passwordHash.isEmpty }
        record(
            "Users", isRestored ? .pass : .fail, principle: 4,
            isRestored
                ? "The node has the backup's \(old.count.counting("user")) and \(served.roles.count.counting("role")). The users are locked, and root has a new password."
                : "The node's users, roles or record policy are not those of the backup, or a user is not locked."
        )
    }

    /// The record policy withholds some resources even from root, and a drill counts them all.
    func withoutRecordPolicy<Value>(at node: DisposableNode, _ body: () async throws -> Value)
        async throws -> Value
    {
        try await using(node, .default) { client in
            guard try await client.enforcesRecordPolicy() else { return try await body() }
            let path = MethodPath.Access.setRecordPolicy
            try await client.changeAccess(path, Spine_V1_SetRecordPolicyRequest())
            let value = try await body()
            try await client.changeAccess(
                path, Spine_V1_SetRecordPolicyRequest.with { $0.enabled = true })
            return value
        }
    }
}
