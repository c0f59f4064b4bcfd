import Coordination
import Transactions
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import Primitives
import RPC
import RecordModel
import ResourceLimits
import Synchronization

/// The partitions of a base in memory, with one clock. Those with even numbers are reached through encoded calls.
///
/// Fault model: a lost partition takes no call.
final class TestPartitions: FHIRBaseDirectory, GroupTransport {
    /// Makes `withFHIR` serve a partitioned base.
    @TaskLocal static var count: Int?

    let formerNames: [String: String?] = [:]

    private final class Clock: Sendable {
        let second = Atomic<UInt64>(0)
    }

    /// Holds back the commit of the actor `slow` until another client has acted.
    private final class Interference: Sendable {
        let state = Mutex<(action: @Sendable () async -> Void, task: Task<Void, Never>?)?>(nil)

        @Sendable func run(before body: Command.Body) async {
            guard FHIRCaller.current?.admission?.actor == "slow" else { return }
            if case .operation(.txn(let txn)) = body,
                !txn.success.contains(where: {
                    Footprint($0).keys.contains { ResourceKey($0) != nil }
                })
            {
                return
            }
            let task: Task<Void, Never>? = state.withLock { state in
                if let action = state?.action, state?.task == nil {
                    state?.task = Task.detached { await action() }
                }
                return state?.task
            }
            await task?.value
        }
    }

    private struct Ended: GroupTransport {
        func send(_ call: GroupCall) -> TransactionResponse { .unserved }
    }

    private struct Replica: LockingReplica {
        let group: KeyspaceID
        let store: TestRecordService

        var transactionStatus: TransactionStatus { store.transactionStatus }
        func sendToLeader(_ request: TransactionRequest) -> TransactionResponse? { nil }

        func waitForEnd(of id: TransactionID, atMost time: Duration, isBlocked: Bool) async -> Bool
        {
            let deadline = ContinuousClock.now + time
            while transactionStatus.prepared.contains(where: { $0.id == id }) {
                guard .now < deadline else { return false }
                try? await Task.sleep(for: .milliseconds(2))
            }
            return true
        }
    }

    private let turns = LockTurns()
    private let interference: Interference
    let stores: [TestRecordService]
    let lost = Mutex<Set<Int>>([])
    private let caches: [FHIRCaches]
    private let common: FHIRServerSettings
    private let base = Mutex<PartitionedBase?>(nil)

    init(_ count: Int, _ settings: FHIRServerSettings) throws {
        let (clock, interference) = (Clock(), Interference())
        self.interference = interference
        stores = try (0..<count).map { _ in
            try TestRecordService(
                tick: { clock.second.add(1, ordering: .relaxed).newValue },
                beforeWrite: interference.run)
        }
        caches = stores.map { _ in FHIRCaches() }
        common = settings
        let made = PartitionedBase(
            partitions: count, incarnation: 7, definitionLease: .milliseconds(20)
        ) { [weak self] in
            if let self { self } else { Ended() }
        } locate: { [weak self] in
            self?.locate($0, confirming: $1) ?? .unavailable(reason: "the test has ended")
        }
        base.withLock { $0 = made }
    }

    var layout: PartitionLayout { PartitionLayout(count: stores.count) }

    var settings: FHIRServerSettings {
        var settings = common
        settings.partitioned = base.withLock { $0 }
        return settings
    }

    func send(_ call: GroupCall) async -> TransactionResponse {
        if lost.withLock({ $0.contains(Int(call.group)) }) { return .unserved }
        let store = stores[Int(call.group) - 1]
        guard call.request.command != nil else { return await store.respond(to: call.request) }
        return await withCheckedContinuation { done in
            turns.serve(
                call.request, at: Replica(group: KeyspaceID.fhir.shard(call.group), store: store),
                propose: { command, end in Task { end(await store.respond(to: .apply(command))) } },
                completion: { done.resume(returning: $0) })
        }
    }

    /// Runs once, between the reads and the commit of the next request by the actor `slow`.
    func interfere(_ action: @escaping @Sendable () async -> Void) {
        // The other client stands for one of another member.
        settings.partitioned?.criteria.waitMax.withLock { $0 = .zero }
        interference.state.withLock { $0 = (action, nil) }
    }

    /// For background work.
    var replicas: [(TestRecordService, FHIRServerSettings)] {
        stores.indices.map { index in
            var own = settings
            (own.partition, own.caches) = (index + 1, caches[index])
            return (stores[index], own)
        }
    }

    /// An id whose home is the partition.
    func id(_ prefix: String, in partition: Int) -> String {
        layout.id(like: prefix + "0000", in: partition)
    }

    func locate(_ name: String, confirming: Bool) -> FHIRBaseLocation {
        var whole = FHIRBase(name: name, records: stores[0], gatekeeper: nil, caches: FHIRCaches())
        whole.partitioned = settings.partitioned
        return .here(whole)
    }

    /// The member that serves a call confirms the location.
    private func locate(_ number: Int, confirming: Bool) -> PartitionedBase.Location {
        if lost.withLock({ $0.contains(number) }) { return .unavailable(reason: "it is lost") }
        guard number.isMultiple(of: 2), !confirming else {
            return .here(stores[number - 1], caches[number - 1])
        }
        let connection: PartitionedBase.Connection = { [self] request throws(RPCClientError) in
            await Task.detached {
                let charge = MemoryCharge(to: RequestAccount(in: self.common.memory))
                return await FHIRContext { $0.memory = charge }.run {
                    (try? await servePartitionCall(
                        request, among: self, settings: self.common.database)) ?? []
                }
            }.value
        }
        return .elsewhere([connection])
    }
}

/// `withAccess` on an empty base of four partitions.
func withPartitions(
    _ change: (inout FHIRServerSettings) -> Void = { _ in },
    _ test: @Sendable (FHIRClient, TestPartitions) async throws -> Void
) async throws {
    try await TestPartitions.$count.withValue(4) {
        try await withAccess(storing: [], change) { admin, _ in
            try await test(admin, admin.partitions!)
        }
    }
}

extension FHIRClient {
    /// The groups of `/fhir`, for background work.
    var replicas: [(TestRecordService, FHIRServerSettings)] {
        partitions?.replicas ?? [(service, settings)]
    }

    func setClusterLevel(_ level: ClusterLevel) {
        for store in [service] + (partitions?.stores ?? []) { store.setClusterLevel(level) }
    }
}
