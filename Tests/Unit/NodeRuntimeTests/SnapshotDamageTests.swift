import Consensus
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import StorageEngine
import Testing
import Threading

@testable import NodeRuntime
@testable import RecordStore

/// Damage that the installation of a group snapshot meets leads to a rebuild, and not to a plain exit.
@Suite struct SnapshotDamageTests {
    private static let group = KeyspaceID.default.group

    private struct Member: Sendable {
        let engine = MemoryEngine()
        let metrics = NodeMetrics()
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let exits = Mailbox<String>(capacity: 10)
        let logger = Logger(label: "damage") { _ in SwiftLogNoOpLogHandler() }
        let store: RecordStore
        let stateGuard: StateGuard

        init(path: String) throws {
            store = try RecordStore(engine: engine, group: group, keyspace: .default)
            let other = ClusterMember(NodeID(1), role: .voter, addresses: [])
            stateGuard = StateGuard(
                stores: [group: store],
                directory: try DataDirectory.open(
                    path: path, cluster: ClusterID(1), node: NodeID(2)),
                mark: RebuildMark(), disputes: [:], consensus: consensus,
                roster: PeerRoster(Membership(members: [other]), revision: 0), own: NodeID(2),
                metrics: metrics, logger: logger, fatal: { [exits] in exits.postRegardless($0) })
        }

        /// Fetches and installs a snapshot at index 1.
        func install() throws {
            let source = try RecordStore(engine: MemoryEngine(), group: group, keyspace: .default)
            let stamp = HybridTimestamp(microseconds: 1)
            _ = try source.apply([
                LogEntry(term: Term(1), index: LogIndex(1), timestamp: stamp, payload: .empty)
            ])
            let part = try source.makeGroupSnapshot().part(from: [])
            try #require(part.isLast)
            let metadata = SnapshotMetadata(
                id: SnapshotID(source: ReplicaID(1), incarnation: 1, sequence: 1),
                index: LogIndex(1), term: Term(1), timestamp: stamp,
                configuration: ConfigurationEntry(
                    index: .zero, configuration: Configuration(voters: [ReplicaID(1)])))
            let mailbox = Mailbox<SnapshotFetcher.Event>(capacity: 10)
            let found = SnapshotPartFound(id: 1, part: part.encoded(of: group))
            mailbox.postRegardless(
                .fetch(group, SnapshotFetch(metadata: metadata, node: NodeID(1))))
            mailbox.postRegardless(.found(found, from: NodeID(1)))
            mailbox.postRegardless(.forget(group) { mailbox.close() })
            let apply = Mailbox<ApplyEvent>(capacity: 10)
            defer { apply.close() }
            _ = DedicatedThread(name: "test-apply") {
                if case .hold(_, let isHeld)? = apply.takeOne() { isHeld() }
            }
            let fatal: @Sendable (String) -> Void = { exits.postRegardless($0) }
            let environment = SnapshotFetcher.Environment(
                stores: [group: store], mailbox: mailbox,
                apply: ApplyLanes([ApplyLane(mailbox: apply)]), consensus: consensus,
                leases: Mailbox(capacity: 1), watchFeed: WatchFeed {},
                remover: Remover(
                    stores: [group: store], engine: engine, metrics: metrics, fatal: fatal),
                stateGuard: stateGuard, metrics: metrics, logger: logger, send: { _, _ in },
                bytesLeft: { nil }, bytesLeftMin: 0, fatal: fatal)
            SnapshotFetcher(environment: environment, firstQuestion: 1).run()
        }
    }

    @Test(arguments: [true, false])
    func aDamagedTableIsLeftToTheGuardAndAnyOtherFailureIsFatal(isDamage: Bool) throws {
        try withTemporaryDirectory { path in
            let member = try Member(path: path)
            member.engine.inject(
                isDamage ? .corruption("table") : .inputOutput("disk"), at: .iterate)
            try member.install()
            #expect(member.stateGuard.isDamaged(Self.group) == isDamage)
            #expect(member.exits.count == (isDamage ? 0 : 1))
        }
    }

    @Test func aDamagedRowIsReplacedByTheNextSnapshot() throws {
        try withTemporaryDirectory { path in
            let member = try Member(path: path)
            var batch = WriteBatch()
            batch.put(KeyLayout(group: Self.group, keyspace: .default).lease(LeaseID(1)), [1])
            try member.engine.commit(batch)
            try member.install()
            #expect(try RebuildMark.read(in: path).groups == [Self.group])
            try member.install()
            #expect(member.store.trust == .trusted && member.store.appliedIndex == LogIndex(1))
            #expect(member.exits.count == 0)
        }
    }
}
