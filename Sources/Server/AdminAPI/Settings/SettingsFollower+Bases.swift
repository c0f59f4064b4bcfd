import AccessControl
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// A service protects only the records in its base, so it may leave only a base that serves none of them.
extension SettingsFollower {
    /// Whether the base has records of the setting's service. Throws if the base does not serve.
    package typealias RecordProbe =
        @Sendable (ClusterSettings.Name, _ base: String) async throws -> Bool

    package func probeRecords(with probe: @escaping RecordProbe) {
        self.probe.withLock { $0 = probe }
    }

    /// Throws if the service would leave records behind in a base that a member uses for it in `cluster`.
    func admit(base: String, as name: ClusterSettings.Name, in cluster: SettingsState) async throws
    {
        let report = try await store.keyspaces(linearizable: true, .system).get()
        func exists(_ keyspace: KeyspaceID) -> Bool {
            report.shardMap(of: keyspace) != nil || store.location(of: keyspace) != .unknown
        }
        guard let new = KeyspaceID(name: base), exists(new) else {
            throw EtcdError.unknownKeyspace(base)
        }
        let used: [KeyspaceID] = cluster.members.compactMap {
            KeyspaceID(name: cluster.value(of: name, with: cluster.flags[$0] ?? ClusterSettings()))
        }
        for old in Set(used)
        where old != new && exists(old) && !cluster.stored.notRestored.contains(old) {
            guard await store.awaitLevel(.six, .system), let probe = probe.withLock(\.self) else {
                throw EtcdError.precondition(
                    "changing \(name.rawValue) needs cluster level 6 (spinectl upgrade status), and a member that has finished starting"
                )
            }
            do {
                guard try await probe(name, old.name) else { continue }
            } catch {
                // A move closes the old base before it opens the new one.
                guard report.shardMap(of: new)?.movedFrom == old else { throw error }
                _ = try await probe(name, base)
                continue
            }
            throw EtcdError.precondition(
                "\(name.rawValue): the base \(old) has records of this service, which would no longer see or protect them. "
                    + "Move them with `spinectl keyspace partition \(old) --into NEW-BASE`, or delete them first"
            )
        }
    }

    /// Stores a base that a flag names, once the stored base has been moved into it.
    func followMoves(in cluster: SettingsState) async throws {
        for name in ClusterSettings.Name.bases {
            guard let flag = given.values[name], let base = KeyspaceID(name: flag),
                store.shards(of: base)?.movedFrom?.name == cluster.stored[name]
            else { continue }
            try await admit(base: flag, as: name, in: cluster)
            let put = PutRequest(key: name.key, value: Bytes(flag.utf8))
            _ = try await store.write(
                TxnRequest(compares: cluster.basesUnchanged, success: [.put(put)]), .system)
        }
    }
}
