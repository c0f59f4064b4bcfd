import MultiRaft
import PeerProtocol
import Primitives
import Synchronization
import WireProtocol

/// What the tasks that look after a node's membership share. Any thread.
final class MembershipKeeper: Sendable {
    /// Between two looks while groups are not as they are to be.
    static let pause: Duration = .milliseconds(50)
    /// Until answers to a removed member's own clients have left.
    static let farewell: Duration = .milliseconds(500)

    private let signals: AsyncStream<Void>.Continuation
    /// Something may have changed: group 0, or a group's members. Taken by one task.
    let changes: AsyncStream<Void>
    private let censuses = Mutex<[UInt64: [NodeID: CensusAnswer]]>([:])
    private let nextCensus = Atomic<UInt64>(1)
    private let hasLeft = Atomic(false)
    private let isAsking = Atomic(false)
    private let isHurried = Atomic(false)
    /// Nanoseconds between two times that this node hands group 0 over because it is quarantined elsewhere.
    private static let handoverPause: UInt64 = 10_000_000_000
    private let nextHandover = Atomic<UInt64>(0)

    private let rebuildRequests = Mutex<Set<NodeID>>([])

    init() {
        (changes, signals) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    func wake() { signals.yield() }
    func stop() { signals.finish() }

    /// - Returns: false when it has been called before.
    func leave() -> Bool { !hasLeft.exchange(true, ordering: .acquiringAndReleasing) }
    /// This node is no member any more.
    var isGone: Bool { hasLeft.load(ordering: .acquiring) }

    /// Whoever waits for this node to catch up waits no longer.
    func hurry() { isHurried.store(true, ordering: .releasing) }
    var mayWait: Bool { !isHurried.load(ordering: .acquiring) && !isGone }

    /// One task at a time asks the others who belongs to the cluster.
    func beginAsking() -> Bool { !isAsking.exchange(true, ordering: .acquiringAndReleasing) }
    func endAsking() { isAsking.store(false, ordering: .releasing) }

    /// Whether a node that stays, and is quarantined in a group, may hand group 0 over now. Where each that could lead
    /// that is quarantined somewhere, it would go round without a pause.
    func beginHandover(now: UInt64) -> Bool {
        guard now >= nextHandover.load(ordering: .relaxed) else { return false }
        nextHandover.store(now + Self.handoverPause, ordering: .relaxed)
        return true
    }

    func requestRebuild(of node: NodeID) { _ = rebuildRequests.withLock { $0.insert(node) } }

    /// The members that have asked for a rebuild since the last call.
    func takeRebuildRequests() -> [NodeID] {
        rebuildRequests.withLock { requests in
            defer { requests = [] }
            return requests.sorted()
        }
    }

    // MARK: Censuses

    func beginCensus() -> UInt64 {
        let id = nextCensus.wrappingAdd(1, ordering: .relaxed).oldValue
        censuses.withLock { $0[id] = [:] }
        return id
    }

    /// Late answers are nobody's.
    func take(_ answer: CensusAnswer, from node: NodeID) {
        censuses.withLock { $0[answer.id]?[node] = answer }
    }

    func answers(to id: UInt64) -> [NodeID: CensusAnswer] {
        censuses.withLock { $0[id] ?? [:] }
    }

    func endCensus(_ id: UInt64) -> [NodeID: CensusAnswer] {
        censuses.withLock { $0.removeValue(forKey: id) ?? [:] }
    }
}
