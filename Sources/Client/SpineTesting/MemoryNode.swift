import NIOCore
import Primitives
import RecordModel
import StorageEngine
import StoreAPI
import Synchronization
import WireProtocol

/// A cluster of one member that never fails by itself, in memory: its keyspaces, its clock, and what a test has
/// planned for it. What changes is touched on its event loop only, which is what makes the class safe to send.
final class MemoryNode: @unchecked Sendable {
    typealias HeldRequest = @Sendable (_ done: @escaping @Sendable () -> Void) -> Void

    static let member = NodeID(1)
    static let cluster = ClusterID(1)

    let eventLoop: any EventLoop
    /// Of the one sharded keyspace, if the test has asked for it.
    let map: ShardMap?
    private let clock: MemoryClock
    private let shards: [MemoryShard]
    /// These two are also read by the services, from other threads.
    private let leadership = Atomic(true)
    private let activeAlarms = Mutex<AlarmSet>([])
    var hasLeader: Bool { leadership.load(ordering: .acquiring) }
    var alarms: AlarmSet { activeAlarms.withLock { $0 } }
    private var alarmRevision = Revision.none
    private var faults = PlannedFaults()
    /// Requests that their clients have given up, and that are still on their way.
    private var held: [HeldRequest] = []
    private var timer: Scheduled<Void>?
    private var hasStopped = false

    init(eventLoop: any EventLoop, map: ShardMap? = nil) {
        self.map = map
        self.eventLoop = eventLoop
        let engine = MemoryEngine()
        let clock = MemoryClock()
        self.clock = clock
        shards = (KeyspaceID.all + (map?.groups ?? [])).map { MemoryShard($0, engine, clock) }
    }

    /// Everything that is done with the node is done in here, one after another.
    func run(_ body: @escaping @Sendable (MemoryNode) -> Void) {
        eventLoop.execute {
            body(self)
            self.settle()
        }
    }

    /// The same, for whoever waits until it is done.
    func perform<Value: Sendable>(
        _ body: @escaping @Sendable (MemoryNode) -> Value
    ) async -> Value {
        await withCheckedContinuation { continuation in
            run { continuation.resume(returning: body($0)) }
        }
    }

    private func settle() {
        timer?.cancel()
        timer = nil
        guard !hasStopped, let next = shards.map({ $0.settle() }).min() else { return }
        let now = clock.now
        let pause = next > now ? next.nanoseconds - now.nanoseconds : 0
        timer = eventLoop.scheduleTask(in: .nanoseconds(Int64(clamping: pause))) { [weak self] in
            self?.settle()
        }
    }

    func find(_ keyspace: KeyspaceID) -> MemoryShard? { shards.first { $0.keyspace == keyspace } }

    /// For a request that waits for a transaction. No fault interrupts one, so its locks are soon released.
    func runSoon(_ body: @escaping @Sendable (MemoryNode) -> Void) {
        if !hasStopped { eventLoop.scheduleTask(in: .milliseconds(1)) { self.run(body) } }
    }

    func shard(_ keyspace: KeyspaceID) -> MemoryShard {
        guard let shard = find(keyspace) else {
            preconditionFailure("no keyspace \(keyspace)")
        }
        return shard
    }

    var wallMicroseconds: UInt64 { clock.wallMicroseconds }

    // MARK: What tests do

    func advance(nanoseconds: UInt64) { clock.advance(nanoseconds: nanoseconds) }

    /// Without one nobody is told of changes, either.
    func setLeader(_ hasLeader: Bool) {
        leadership.store(hasLeader, ordering: .releasing)
        if !hasLeader { endStreams(.noLeader) }
    }

    func plan(_ fault: PlannedFault, for requests: SpineRequests, times: Int) {
        faults.plan(fault, for: requests, times: times)
    }

    func nextFault(for requests: SpineRequests) -> PlannedFault? { faults.next(for: requests) }

    func hold(_ request: @escaping HeldRequest) { held.append(request) }

    func takeHeld() -> [HeldRequest] {
        defer { held = [] }
        return held
    }

    func fallBehind() { for shard in shards { shard.fallBehind() } }

    func catchUp() { for shard in shards { shard.catchUp() } }

    func setAlarms(_ active: AlarmSet) {
        activeAlarms.withLock { $0 = active }
        alarmRevision = alarmRevision.next
        for shard in shards where shard.keyspace != .system {
            _ = shard.apply(.alarms(ShardAlarms(revision: alarmRevision, active: active)))
        }
    }

    func stop() {
        hasStopped = true
        faults.cancelPauses()
        endStreams(.stopping)
    }

    private func endStreams(_ error: NodeError) {
        for shard in shards {
            shard.endWatches(error)
            shard.endFeeds(EtcdError(error))
        }
    }
}
