import Consensus
import Glibc
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import StorageEngine
import StoreAPI
import Synchronization
import Testing
import Threading

@testable import NodeRuntime

@Suite struct ApplierTests {
    private static let group = KeyspaceID.default.group

    /// An apply thread without a node.
    private struct Parts {
        let mailbox = Mailbox<ApplyEvent>(capacity: 10)
        let store: RecordStore
        let applier: Applier
        let board = StatusBoard()
        let metrics = NodeMetrics()
        /// What consensus has been told.
        let told: Mailbox<LogIndex>

        init(path: String) throws {
            let directory = try DataDirectory.open(
                path: path, cluster: ClusterID(1), node: NodeID(2))
            let log = try ReplicatedLog.open(
                device: MemoryLogDevice(),
                identity: LogIdentity(cluster: ClusterID(1), node: NodeID(2)),
                settings: LogSettings(segmentBytes: 64 << 10)
            ).log
            let logger = Logger(label: "apply") { _ in SwiftLogNoOpLogHandler() }
            let fatal: @Sendable (String) -> Void = { Issue.record("\($0)") }
            let engine = MemoryEngine()
            store = try RecordStore(engine: engine, group: group, keyspace: .default)
            let stores: KeyspaceRegistry = [group: store]
            let consensus = Mailbox<NodeEvent>(capacity: 10)
            let told = Mailbox<LogIndex>(capacity: 10)
            self.told = told
            let stateGuard = StateGuard(
                stores: stores, directory: directory, mark: RebuildMark(), disputes: [:],
                consensus: consensus, roster: PeerRoster(Membership(members: []), revision: 0),
                own: NodeID(2), metrics: metrics, logger: logger, fatal: fatal)
            applier = Applier(
                stores: stores,
                repair: LogRepair(
                    log: log, consensus: consensus, metrics: metrics, logger: logger),
                lane: ApplyLane(mailbox: mailbox), consensus: consensus,
                takeTurn: {
                    // Each turn has waited for something.
                    usleep(1_000)
                    var events: [NodeEvent] = []
                    _ = consensus.take(into: &events, until: 0)
                    for case .applied(let report) in events { told.postRegardless(report.through) }
                }, leases: Mailbox<LeaseEvent>(capacity: 10), completions: CompletionTable(),
                remover: Remover(stores: stores, engine: engine, metrics: metrics, fatal: fatal),
                own: NodeID(2), incarnation: 1, metrics: metrics, watchFeed: WatchFeed {},
                stateGuard: stateGuard, board: board, fatal: fatal)
        }

        func post(_ indexes: ClosedRange<UInt64>) {
            let entries = indexes.map {
                LogEntry(
                    term: Term(1), index: LogIndex($0),
                    timestamp: HybridTimestamp(microseconds: $0), payload: .empty)
            }
            mailbox.postRegardless(.apply(ApplyWork(group, entries)))
        }
    }

    /// Reads wait until consensus knows what they have to see is applied: that is not to lie until the next tick.
    @Test func consensusIsToldOfWhatIsAppliedAtOnce() throws {
        try withTemporaryDirectory { path in
            let parts = try Parts(path: path)
            parts.post(1...1)
            parts.mailbox.close()
            parts.applier.run()
            #expect(parts.told.takeAll() == [LogIndex(1)])
        }
    }

    /// Nothing but the end of a rest wakes the thread.
    @Test(arguments: [Role.follower, .leader])
    func behindASnapshotAFollowerRestsAndGoesOnByItself(role: Role) throws {
        try withTemporaryDirectory { path in
            let parts = try Parts(path: path)
            let last = LogIndex(UInt64(2 * ApplyLine.catchingUpEntries))
            parts.board.update(
                GroupStatus(
                    role: role, term: Term(1), leader: ReplicaID(1), leaderNode: nil,
                    isLearner: false,
                    commitIndex: last, lastIndex: last, appliedIndex: .zero), of: Self.group)
            parts.mailbox.postRegardless(.release(Self.group, restsUntil: .max))
            parts.post(1...last.rawValue)
            let applier = parts.applier
            let thread = DedicatedThread(name: "apply") { applier.run() }
            let patience = monotonicNanoseconds() + 120_000_000_000
            var told: [LogIndex] = []
            repeat {
                _ = parts.told.take(into: &told, until: patience)
            } while !told.isEmpty && told.last != last
            #expect(told.last == last)
            parts.mailbox.close()
            thread.join()
            #expect((parts.metrics.snapshotRestNanoseconds.value > 0) == (role == .follower))
        }
    }

    /// Clients wait for what came before; what comes after waits until the group is released.
    @Test func aGroupIsHeldBehindWhatHadComeForIt() throws {
        try withTemporaryDirectory { path in
            let parts = try Parts(path: path)
            let held = Mailbox<LogIndex>(capacity: 1)
            let store = parts.store
            parts.post(1...300)
            parts.mailbox.postRegardless(
                .hold(Self.group) { held.postRegardless(store.appliedIndex) })
            parts.post(301...400)
            let applier = parts.applier
            let thread = DedicatedThread(name: "apply") { applier.run() }
            let patience = monotonicNanoseconds() + 60_000_000_000
            var indexes: [LogIndex] = []
            _ = held.take(into: &indexes, until: patience)
            #expect(indexes == [LogIndex(300)])
            parts.post(401...500)
            #expect(store.appliedIndex == LogIndex(300))
            parts.mailbox.postRegardless(.release(Self.group))
            parts.mailbox.close()
            thread.join()
            #expect(store.appliedIndex == LogIndex(500))
            #expect(parts.told.takeAll().last == LogIndex(500))
        }
    }
}
