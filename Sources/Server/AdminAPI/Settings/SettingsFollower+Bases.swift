import AccessControl
import Cryptography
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

    /// How long a change of a base waits for the members' confirmations. It is below a client's default timeout.
    private static let confirmationWait: Duration = .seconds(6)

    package func probeRecords(with probe: @escaping RecordProbe) {
        self.probe.withLock { $0 = probe }
    }

    /// Throws if the service would leave records behind in a base that a member uses for it in `cluster`.
    ///
    /// - Returns: the bases that it would leave.
    @discardableResult func admit(
        base: String, as name: ClusterSettings.Name, in cluster: SettingsState
    )
        async throws -> Set<KeyspaceID>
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
        let left: Set<KeyspaceID> = Set(used).filter {
            $0 != new && exists($0) && !cluster.stored.notRestored.contains($0)
        }
        for old in left {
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
        return left
    }

    /// Takes a service to another base. It writes in neither while the old one is checked, so that no record is left behind.
    ///
    /// - Parameter write: with the operator's rights.
    func change(
        _ name: ClusterSettings.Name, to base: String, mayUndo: Bool = true,
        _ write: (TxnRequest) async throws -> Bool
    ) async throws {
        let pause = BaseSwitch(of: name, token: try Crypto.randomBytes(16))
        _ = try await write(pause.beginning)
        let before: SettingsState
        do {
            before = try await awaitConfirmations(of: pause, name)
            try await admit(base: base, as: name, in: before)
        } catch {
            _ = try await write(pause.end)
            try await Self.allowMembersToFollow()
            throw error
        }
        var end: TxnRequest = pause.end
        end.success.append(.put(PutRequest(key: name.key, value: Bytes(base.utf8))))
        guard try await write(end) else { throw Self.overtaken(name) }
        try await Self.allowMembersToFollow()
        // A write that had timed out before the pause may have been committed since.
        do { try await admit(base: base, as: name, in: before) } catch let cause as EtcdError {
            guard mayUndo else { throw cause }
            do {
                try await change(name, to: before.stored[name], mayUndo: false, write)
            } catch let second as EtcdError {
                throw EtcdError.precondition(
                    "\(cause.message). Undoing the change failed, so see spinectl settings: \(second.message)"
                )
            }
            throw cause
        }
    }

    private static func overtaken(_ name: ClusterSettings.Name) -> EtcdError {
        .precondition(
            "\(name.rawValue): another command is changing it too, or the check took too long; try again"
        )
    }

    /// Returns the settings once no member can write for the service.
    private func awaitConfirmations(of pause: BaseSwitch, _ name: ClusterSettings.Name)
        async throws -> SettingsState
    {
        let deadline: ContinuousClock.Instant = .now + Self.confirmationWait
        while true {
            let seen: UInt64 = store.changes.count
            let reading: Reading = try await read(linearizable: true)
            guard let stored: BaseSwitch = reading.state.switches[name], stored.token == pause.token
            else { throw Self.overtaken(name) }
            let silent: [String] = reading.state.members.filter { !stored.confirmed.contains($0) }
                .map { id in reading.members.first { $0.id == id }?.name ?? "\(id)" }
            if silent.isEmpty { return reading.state }
            guard .now < deadline, !Task.isCancelled else {
                throw EtcdError.precondition(
                    "\(name.rawValue) is unchanged, because these members have not confirmed that they have stopped writing in the old base: "
                        + "\(silent.joined(separator: ", ")). Start, reconnect or remove them, and try again"
                )
            }
            await store.changes.wait(after: seen, until: deadline)
        }
    }

    /// Confirms each switch for this member, and ends those that are too old.
    func attendSwitches(in cluster: SettingsState) async throws {
        for (name, pause) in cluster.switches {
            if store.clockMicroseconds > pause.began + BaseSwitch.ageMax {
                _ = try await store.write(pause.end, .system)
            } else if !pause.confirmed.contains(store.member), !hasWritesInFlight(name),
                cluster.members.contains(store.member)
            {
                _ = try await store.write(pause.confirmation(by: store.member), .system)
            }
        }
    }

    /// Lets the operator's next request find a change at every member that keeps up with group 0. No guarantee rests on it.
    static func allowMembersToFollow() async throws { try await Task.sleep(for: interval * 3) }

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
