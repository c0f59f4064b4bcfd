import AccessControl
import BearerTokens
import FHIRServer
import Primitives
import RPC
import RecordModel
import StoreAPI
import Synchronization

/// The FHIR bases of a cluster as one member sees them. For each base of which the member has a replica, it keeps the
/// caches and runs the background work (docs/reference/fhir-bases.md).
package final class FHIRBases: FHIRBaseDirectory {
    /// What the bases need of the node.
    package struct Member: Sendable {
        /// The created keyspaces, as far as the member knows them.
        var keyspaces: @Sendable () -> [KeyspaceID]
        /// The member's serving replica of a created keyspace. An ID is never used twice.
        var replica: @Sendable (KeyspaceID) -> ReplicaID?
        var connection: @Sendable (NodeID) -> RPCClient?

        package init(
            keyspaces: @escaping @Sendable () -> [KeyspaceID],
            replica: @escaping @Sendable (KeyspaceID) -> ReplicaID?,
            connection: @escaping @Sendable (NodeID) -> RPCClient?
        ) {
            self.keyspaces = keyspaces
            self.replica = replica
            self.connection = connection
        }
    }

    /// Indexes a base and delivers its notifications, until the task is cancelled. The records have no access control.
    package typealias Work = @Sendable (FHIRBase, any RecordService) async -> Void

    private struct Served {
        /// nil for the built-in base.
        var replica: ReplicaID?
        var base: FHIRBase
        var work: Task<Void, Never>
    }

    private static let interval: Duration = .milliseconds(200)
    /// Bounds the reads of group 0 that callers can cause before they are authenticated. Further ones wait, and then get 503.
    private let confirmations = AdmissionGate(capacity: 32, waitersMax: 256)

    private let store: any Store
    private let access: AccessController
    private let verifier: BearerVerifier?
    private let member: Member
    private let work: Work
    /// nil once `run` has ended.
    private let served = Mutex<[KeyspaceID: Served]?>([:])

    /// - Parameter store: without access control.
    package init(
        store: any Store, access: AccessController, verifier: BearerVerifier?, member: Member,
        work: @escaping Work
    ) {
        self.store = store
        self.access = access
        self.verifier = verifier
        self.member = member
        self.work = work
    }

    /// Of the bases that this member serves.
    package var caches: [FHIRCaches] { served.withLock { $0?.values.map(\.base.caches) ?? [] } }

    /// Starts and stops the background work as replicas come and go, until the task is cancelled.
    package func run() async {
        repeat {
            let known = served.withLock { $0.map { Array($0.keys) } ?? [] }
            for keyspace in Set([.fhir] + known + member.keyspaces().filter(\.isFHIR)) {
                _ = base(of: keyspace)
            }
        } while (try? await Task.sleep(for: Self.interval)) != nil
        for ended in (served.withLock { $0.take() } ?? [:]).values { ended.work.cancel() }
    }

    package func locate(_ name: String, confirming: Bool) async -> FHIRBaseLocation {
        guard let keyspace = KeyspaceID(name: name), keyspace.isFHIR else { return .unknown }
        switch location(of: keyspace) {
        case .here(let base): return .here(base)
        case .elsewhere(let members) where !confirming: return .elsewhere(members)
        case .elsewhere, .unknown, .unavailable: break
        }
        // This member may not have applied the keyspace's creation, or the last move, yet.
        var confirmed = FHIRBaseLocation.unavailable(reason: "too many requests are waiting")
        guard store.takesReads else { return confirmed }
        _ = await confirmations.withAdmission(weight: 1) { confirmed = await confirm(keyspace) }
        return confirmed
    }

    private func confirm(_ keyspace: KeyspaceID) async -> FHIRBaseLocation {
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        guard case .success(let report) = await store.keyspaces(linearizable: true, context) else {
            return .unavailable(reason: "no quorum has confirmed the list of keyspaces")
        }
        // A founding replica takes some syncs to open.
        if report.isServed(keyspace, by: store.member) {
            for _ in 0..<100 where store.location(of: keyspace) != .here {
                try? await Task.sleep(for: .milliseconds(10))
            }
        }
        return location(of: keyspace)
    }

    private func location(of keyspace: KeyspaceID) -> FHIRBaseLocation {
        switch store.location(of: keyspace) {
        case .here:
            base(of: keyspace).map { .here($0) }
                ?? .unavailable(reason: "this member no longer serves the base")
        case .elsewhere(let nodes): .elsewhere(nodes.compactMap(member.connection))
        case .unknown: .unknown
        }
    }

    /// nil if this member has no replica. A new replica, which may be of a new keyspace with the same name, gets new caches.
    private func base(of keyspace: KeyspaceID) -> FHIRBase? {
        served.withLock { served in
            guard served != nil else { return nil }
            let replica = keyspace.isPlaced ? member.replica(keyspace) : nil
            let isHere =
                store.location(of: keyspace) == .here && (replica != nil || !keyspace.isPlaced)
            if isHere, let known = served?[keyspace], known.replica == replica {
                return known.base
            }
            served?.removeValue(forKey: keyspace)?.work.cancel()
            guard isHere else { return nil }
            let started = start(keyspace, on: replica)
            served?[keyspace] = started
            return started.base
        }
    }

    private func start(_ keyspace: KeyspaceID, on replica: ReplicaID?) -> Served {
        let isServed: @Sendable () -> Bool = { [member] in
            replica == nil || member.replica(keyspace) == replica
        }
        let base = FHIRBase(
            name: keyspace.name,
            records: StoreRecordService(
                store: SecuredStore(access), publicStore: store, keyspace: keyspace,
                isServed: isServed),
            gatekeeper: AccessGatekeeper(access: access, verifier: verifier, keyspace: keyspace),
            caches: FHIRCaches())
        let direct = StoreRecordService(store: store, keyspace: keyspace, isServed: isServed)
        // Detached, because a request may be the first to find the replica, and the work is not done for its caller.
        return Served(
            replica: replica, base: base, work: Task.detached { [work] in await work(base, direct) }
        )
    }
}
