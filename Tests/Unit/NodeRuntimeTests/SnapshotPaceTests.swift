import Consensus
import Glibc
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing
import Threading
import WireProtocol

@testable import NodeRuntime

/// Both ends of a group snapshot give way to requests, for as long as the log lets them.
@Suite struct SnapshotPaceTests {
    private static let group = KeyspaceID.default.group
    private static let id = SnapshotID(source: ReplicaID(1), incarnation: 1, sequence: 1)
    private static let logBytesKept = 1_000

    /// A member's state, large enough for several parts. To send takes it a while, so each step has waited.
    private struct Member {
        let engine = MemoryEngine()
        let metrics = NodeMetrics()
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let logger = Logger(label: "pace") { _ in SwiftLogNoOpLogHandler() }
        let fatal: @Sendable (String) -> Void = { Issue.record("\($0)") }
        let stores: KeyspaceRegistry
        let stateGuard: StateGuard

        init(path: String) throws {
            let store = try RecordStore(engine: engine, group: group, keyspace: .default)
            let value = Bytes(repeating: 0, count: GroupSnapshot.partBytesTarget)
            let command = Command(
                id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1),
                body: .operation(.put(PutRequest(key: [1], value: value))))
            _ = try store.apply([
                LogEntry(
                    term: Term(1), index: LogIndex(1), timestamp: HybridTimestamp(microseconds: 1),
                    payload: .command(command.encode()))
            ])
            stores = [group: store]
            stateGuard = StateGuard(
                stores: stores,
                directory: try DataDirectory.open(
                    path: path, cluster: ClusterID(1), node: NodeID(2)),
                mark: RebuildMark(), disputes: [:], consensus: consensus,
                roster: PeerRoster(Membership(members: []), revision: 0), own: NodeID(2),
                metrics: metrics, logger: logger, fatal: fatal)
        }

        /// The first part of a snapshot, since whose making the log has grown by so many bytes.
        func give(logGrowth: Int, isUrgent: Bool = false) throws -> SnapshotPartFound {
            let mailbox = Mailbox<SnapshotSource.Event>(capacity: 10)
            let sent = Mailbox<SnapshotPartFound>(capacity: 10)
            mailbox.postRegardless(.make(group, id))
            let wanted = SnapshotPartWanted(
                id: 1, group: group, snapshot: id, place: [], isUrgent: isUrgent)
            mailbox.postRegardless(.wanted(wanted, from: NodeID(2)))
            mailbox.close()
            SnapshotSource(
                stores: stores, mailbox: mailbox, consensus: consensus, metrics: metrics,
                send: { message, _ in
                    usleep(2_000)
                    if case .part(let found) = message { sent.postRegardless(found) }
                }, stateGuard: stateGuard, logBytesKept: logBytesKept,
                // Consensus is told once the snapshot is made.
                logWritten: { [consensus] in 50_000 + (consensus.count > 0 ? logGrowth : 0) }
            ).run()
            return try #require(sent.takeAll().first)
        }

        /// Takes the first part of a snapshot, and begins another.
        ///
        /// - Returns: what it asks for then.
        func take(_ found: SnapshotPartFound) throws -> SnapshotPartWanted {
            let sent = Mailbox<SnapshotPartWanted>(capacity: 10)
            let mailbox = Mailbox<SnapshotFetcher.Event>(capacity: 10)
            let metadata = SnapshotMetadata(
                id: id, index: LogIndex(1), term: Term(1), timestamp: .zero,
                configuration: ConfigurationEntry(
                    index: .zero, configuration: Configuration(voters: [ReplicaID(1)])))
            let fetch = SnapshotFetch(metadata: metadata, node: NodeID(1))
            mailbox.postRegardless(.fetch(group, fetch))
            mailbox.postRegardless(.found(found, from: NodeID(1)))
            mailbox.postRegardless(.fetch(group, fetch))
            let environment = SnapshotFetcher.Environment(
                stores: stores, mailbox: mailbox, apply: ApplyLanes([ApplyLane()]),
                consensus: consensus,
                leases: Mailbox(capacity: 1), watchFeed: WatchFeed {},
                remover: Remover(stores: stores, engine: engine, metrics: metrics, fatal: fatal),
                stateGuard: stateGuard, metrics: metrics, logger: logger,
                send: { message, _ in
                    if case .wanted(let wanted) = message { sent.postRegardless(wanted) }
                    usleep(2_000)
                    mailbox.close()
                }, bytesLeft: { nil }, bytesLeftMin: 0, fatal: fatal)
            SnapshotFetcher(environment: environment, firstQuestion: found.id).run()
            return try #require(sent.takeAll().last)
        }
    }

    @Test func anIdleMemberDoesNotRest() {
        let reads = Counter()
        var pace = SnapshotPace { reads.value }
        let rests: [Bool] = [1, 0, 0, 2, 0].map { count in
            let step = PatientStep()
            reads.add(count)
            usleep(2_000)
            return pace.rest(after: step) > 0
        }
        #expect(rests == [true, false, false, true, false])
    }

    @Test(arguments: [(0, false), (2 * logBytesKept - 1, false), (2 * logBytesKept, true)])
    func nobodyRestsOnceHalfOfTheLogThatIsKeptForItIsUsedUp(logGrowth: Int, isUrgent: Bool) throws {
        try withTemporaryDirectory { path in
            let source = try Member(path: path + "/source")
            let found = try source.give(logGrowth: logGrowth)
            #expect(found.isUrgent == isUrgent)
            #expect((source.metrics.snapshotRestNanoseconds.value == 0) == isUrgent)

            let receiver = try Member(path: path + "/receiver")
            let anew = try receiver.take(found)
            #expect(anew.place == [])
            #expect(try source.give(logGrowth: 0, isUrgent: anew.isUrgent).isUrgent == isUrgent)
            #expect(receiver.metrics.snapshotReceivedBytes.value == found.part.count)
            #expect(receiver.metrics.snapshotReceiveFailures.value == 0)
            #expect((receiver.metrics.snapshotRestNanoseconds.value == 0) == isUrgent)
        }
    }
}
