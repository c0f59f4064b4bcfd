import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient
import StoreAPI
import WireProtocol

/// The checks of the cluster that a recovery changes. They only read.
struct RecoveryTarget {
    /// An alarm can be left from before backups were enabled or released.
    private static let alarmPatience: Duration = .seconds(30)

    let connection: any ClusterAccess
    let workspace: Workspace

    func ask<Value>(_ body: (SpineClient) async throws -> Value) async throws -> Value {
        try await connection.run(keyspace: "default", body)
    }

    /// Calls `body` with the cluster as a reconciliation reads it.
    func reading<Value>(_ body: (LiveCluster) async throws -> Value) async throws -> Value {
        var clients: [SpineClient] = []
        let cluster = LiveCluster { [connection] keyspace in
            let client = try connection.client(keyspace: keyspace, as: nil)
            clients.append(client)
            return client
        }
        let result: Result<Value, any Error>
        do { result = .success(try await body(cluster)) } catch { result = .failure(error) }
        for client in clients { await client.close() }
        return try result.get()
    }

    /// In hexadecimal.
    func id() async throws -> String {
        try await ask { client in
            let statuses = await client.status().map(\.status)
            let ids = Set(statuses.compactMap { try? $0.get().clusterID })
            guard ids.count <= 1 else {
                throw BackupProblem(
                    .refused, "the endpoints belong to \(ids.count) different clusters")
            }
            return String(try ids.first ?? statuses[0].get().clusterID, radix: 16)
        }
    }

    func backups() async throws -> Spine_V1_BackupStatus {
        try await ask { try await $0.changeBackups(MethodPath.Backup.status) }
    }

    /// The names of the archive's keyspaces of which the caller may not read everything.
    func unreadable(in chain: Chain) async throws -> [String] {
        guard let policy = try await ownPolicy(), let user = policy.users.values.first else {
            return []
        }
        let privileges = Privileges(roles: user.roles, in: policy)
        return Set(chain.entries.flatMap(\.parts).map(\.keyspaceName)).sorted().filter { name in
            guard let keyspace = KeyspaceID(name: name), keyspace != .system else { return false }
            return !privileges.readable(in: keyspace).covers(.everything)
        }
    }

    func requireRights(toReplay keyspaces: [String]) async throws {
        guard let policy = try await ownPolicy() else { return }
        guard let (name, user) = policy.users.first else { return }
        let privileges = Privileges(roles: user.roles, in: policy)
        var lacking = privileges.duties.contains(.recover) ? [] : ["the role recovery"]
        for keyspace in keyspaces.compactMap({ KeyspaceID(name: $0) })
        where !privileges.readable(in: keyspace).covers(.everything)
            || !privileges.writable(in: keyspace).covers(.everything)
        {
            lacking.append("read and write permission on all of keyspace \(keyspace)")
        }
        guard lacking.isEmpty else {
            throw BackupProblem(
                .refused,
                "permission denied: user \(CSV.escaped(name)) needs \(lacking.joined(separator: ", and ")); nothing was done"
            )
        }
    }

    /// - Returns: those of the keyspaces that the caller may not both read and write, and the commands with which an
    ///   administrator changes that; nil if there are none. A role of its own gives no other user more rights.
    func missingGrants(on keyspaces: [String], for plan: RecoveryPlan) async throws
        -> (keyspaces: [String], commands: String)?
    {
        guard !keyspaces.isEmpty, let policy = try await ownPolicy(),
            let (name, user) = policy.users.first
        else { return nil }
        let privileges = Privileges(roles: user.roles, in: policy)
        let lacking: [String] = keyspaces.filter {
            guard let keyspace = KeyspaceID(name: $0) else { return false }
            return !privileges.readable(in: keyspace).covers(.everything)
                || !privileges.writable(in: keyspace).covers(.everything)
        }
        guard !lacking.isEmpty else { return nil }
        let role: String = "recovery-\(plan.cluster)"
        var commands: [[String]] = lacking.map {
            ["role", "grant-permission", role, "readwrite", "", "--prefix", "--keyspace", $0]
        }
        if !user.roles.contains(role) {
            commands.insert(["role", "add", role], at: 0)
            commands.append(["user", "grant-role", name, role])
        }
        return (lacking, commands.map { AdministrativeFact.command($0) }.joined(separator: ", "))
    }

    /// An early refusal. The restore itself checks every keyspace.
    func requireEmpty(orFollowing cluster: UInt64) async throws {
        let first: RestoreState = try await ask {
            try await $0.restoreState(keyspace: KeyspaceID.default.name)
        }
        if first.isStandby, first.restoreID == Standby.id(following: cluster) { return }
        for keyspace in [KeyspaceID.default, .fhir] {
            try await connection.run(keyspace: keyspace.name) { client in
                let revision =
                    await client.status().compactMap { try? $0.status.get().revision }.max() ?? 0
                guard try await client.restoreState(keyspace: keyspace.name).phase == "none",
                    revision <= Revision.initial.rawValue
                else {
                    throw BackupProblem(
                        .refused,
                        "the cluster is neither the source of these backups, nor its standby, nor empty (keyspace \(keyspace)); check --endpoints. If it was restored from them, omit --repository and give its own --signer, because its own backups have the restored history too"
                    )
                }
            }
        }
    }

    func requireEncryption() async throws {
        // A new cluster stores its settings moments after its first election.
        let deadline = ContinuousClock.now + .seconds(connection.timeout)
        try await ask { client in
            while try await !client.isEncrypted() {
                guard .now < deadline else {
                    throw BackupProblem(
                        .refused,
                        "the backups are of an encrypted cluster, and this one would store the records in clear; start its members with an encryption key, or make the plan with --allow-unencrypted"
                    )
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    func requireRestored(at revisions: [String: UInt64]) async throws {
        try await ask { client in
            // A created keyspace may have been split or deleted since.
            for keyspace in [KeyspaceID.default, .fhir] {
                guard let revision = revisions[keyspace.name],
                    try await client.restoreState(keyspace: keyspace.name).resumedRevision
                        != revision
                else { continue }
                throw BackupProblem(
                    .refused,
                    "this is another cluster with the same ID: keyspace \(keyspace) does not hold this recovery's restore; make a plan in a new directory"
                )
            }
        }
    }

    /// Waits until the repository has a recovery point and every write so far.
    ///
    /// - Returns: the reason if it will not get them.
    func awaitArchive() async throws -> String? {
        try await ask { client in
            var (healthy, noted) = (ContinuousClock.now, ContinuousClock.now)
            return try await client.awaitArchive(unless: { status in
                if status.alarm.isEmpty { healthy = .now }
                guard .now - healthy < Self.alarmPatience else { return CSV.escaped(status.alarm) }
                if .now - noted > .seconds(10) {
                    noted = .now
                    workspace.note(
                        "waiting for \(status.lastPointUs > 0 ? "the archive" : "the first recovery point") in \(CSV.escaped(status.settings.repository))"
                    )
                }
                return nil
            })
        }
    }
}
