import Consensus
import Foundation
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import SpineClient
import StorageEngine
import StoreAPI
import Synchronization
import Testing
import Threading

@testable import NodeRuntime

/// Damage to the log: what a start makes of it, and what becomes of it while a node runs. Bytes flipped in the
/// logs of real members are in `Tests/Process/Durability/integrity_test.py`.
@Suite(.serialized) struct LogRepairTests {
    private static let one = GroupID(1)
    private static let two = GroupID(2)
    private static let logger = Logger(label: "log") { _ in SwiftLogNoOpLogHandler() }

    private static func entry(_ index: UInt64) -> LogEntry {
        LogEntry(
            term: Term(1), index: LogIndex(index),
            timestamp: HybridTimestamp(microseconds: index), payload: .command([1]))
    }

    private static let opening = LogEntry(
        term: Term(1), index: LogIndex(1), timestamp: HybridTimestamp(microseconds: 1),
        payload: .empty)

    // MARK: A start

    /// Opens the log as a start does, and lets it go again. The first start writes the groups' beginnings into
    /// sector 2; each append here takes a sector behind it.
    @discardableResult
    private static func start<Result>(
        _ path: String, hasPeers: Bool = false,
        _ body: (ReplicatedLog, [GroupID: RecoveredGroup]) throws -> Result
    ) throws -> Result {
        var configuration = try TestCluster(nodes: 1).configuration("n1")
        configuration.logBytesKept = NodeConfiguration.logBytesKeptRange.lowerBound
        let directory = try DataDirectory.open(
            path: path, cluster: ClusterID(1), node: NodeID(2))
        defer { directory.release() }
        let (log, groups) = try NodeStorage.openLog(
            directory, configuration, seats: [.system, one, two], hasPeers: hasPeers,
            firstTerm: .zero, logger: logger)
        try directory.markInitialized()
        return try body(log, groups)
    }

    /// What a node without peers says instead of starting; nil: it starts.
    private static func refusal(_ path: String) throws -> String? {
        do {
            try start(path) { _, _ in }
            return nil
        } catch let error as ConfigurationError {
            return error.description
        }
    }

    private static func damage(_ path: String, sector: Int) throws {
        let file = URL(fileURLWithPath: "\(path)/log/segment-0000000000000001.log")
        var bytes = try Data(contentsOf: file)
        bytes[sector * 512 + 99] ^= 4
        try bytes.write(to: file)
    }

    @Test func aDamagedLogIsOpenedWhereOthersCanMendIt() throws {
        try withTemporaryDirectory { path in
            try Self.start(path) { log, _ in
                for index in UInt64(1)...3 {
                    try log.append([GroupAppend(group: Self.one, entries: [Self.entry(index)])])
                    try log.sync()
                }
                try log.seal()
            }
            try Self.damage(path, sector: 4)
            let refusal = try Self.refusal(path) ?? ""
            #expect(refusal.contains("must neither vote nor serve"), "\(refusal)")
            #expect(refusal.contains("restore the newest recovery point"), "\(refusal)")

            let damaged = try Self.start(path, hasPeers: true) { log, groups in
                try log.append([GroupAppend(group: Self.one, repaired: [Self.entry(2)])])
                try log.sync()
                return groups[Self.one]?.damaged
            }
            #expect(damaged == [LogIndex(2)...LogIndex(2)])
            #expect(try Self.refusal(path) == nil)
        }
    }

    /// In whatever way it was forgotten: here by a record that says so.
    @Test func aGroupThatTheLogDoesNotListIsDistrusted() throws {
        try withTemporaryDirectory { path in
            let untrusted = try (0..<3).map { number in
                try Self.start(path, hasPeers: true) { log, groups -> [GroupID] in
                    if number == 1 {
                        try log.append([GroupAppend(group: Self.one, isReset: true)])
                        try log.seal()
                    }
                    return groups.values.filter(\.isUntrusted).map(\.group)
                }
            }
            #expect(untrusted == [[], [], [Self.one]])
        }
    }

    /// Those that a start distrusts. Then the log forgets some.
    private static func untrusted(
        _ path: String, forgetting lost: [GroupID] = []
    ) throws -> [GroupID] {
        try start(path, hasPeers: true) { log, groups -> [GroupID] in
            #expect(groups.count == 3)
            try log.append(lost.map { GroupAppend(group: $0, isReset: true) })
            try log.seal()
            return groups.values.filter(\.isUntrusted).map(\.group)
        }
    }

    /// A quarantined replica would leave its group without any.
    @Test func whoIsAloneDoesNotStartWithAGroupThatItHasForgotten() throws {
        try withTemporaryDirectory { path in
            _ = try Self.untrusted(path, forgetting: [Self.one])
            let refusal = try Self.refusal(path) ?? ""
            #expect(refusal.contains("restore the newest recovery point"), "\(refusal)")
        }
    }

    /// With a group snapshot behind which the log was to begin, a replica writes that beginning down. One that the log
    /// has forgotten would be a sound one for the next start.
    @Test func aForgottenReplicaWritesNothing() throws {
        let stores = try (0..<2).map { _ in
            try RecordStore(engine: MemoryEngine(), group: Self.one, keyspace: .default)
        }
        _ = try stores[0].apply([Self.opening])
        let snapshot = try stores[0].makeGroupSnapshot()
        let incoming = try stores[1].makeIncomingSnapshot()
        while !incoming.isComplete { try incoming.add(try snapshot.part(from: incoming.place)) }
        _ = try stores[1].install(incoming)

        let bootstrap = Configuration(voters: [ReplicaID(2), ReplicaID(3)])
        let writes = try [nil, LogDistrust.recordsLost].map { distrust in
            let found = RecoveredGroup(
                group: Self.one, hardState: HardState(term: Term(1)), distrust: distrust)
            var restored = try RestoredState(
                group: found, bootstrap: bootstrap, appliedIndex: stores[1].appliedIndex,
                incarnation: 2, starts: [7])
            try restored.takeState(of: stores[1], bootstrap: bootstrap)
            var replica = try RaftGroup(
                group: Self.one, replica: ReplicaID(2), settings: RaftSettings(),
                restored: restored, seed: 1)
            return replica.started().append != nil
        }
        #expect(writes == [true, false])
    }

    /// Nobody brings these records back; the others may have left the cluster since.
    @Test func whoIsAloneDoesNotMissRecordsOfItsPeers() throws {
        try withTemporaryDirectory { path in
            let peer = PeerRecord(
                replica: ReplicaID(5), incarnation: 1, lastIndex: .zero, lastTerm: .zero)
            try Self.start(path) { log, _ in
                try log.append([GroupAppend(group: Self.one, peers: [peer])])
                try log.sync()
                try log.seal()
            }
            try Self.damage(path, sector: 3)
            #expect(try Self.refusal(path) != nil)
            let isIncomplete = try Self.start(path, hasPeers: true) { _, groups in
                groups[Self.one]?.peersAreIncomplete
            }
            #expect(isIncomplete == true)
            #expect(try Self.refusal(path) == nil)
        }
    }

    // MARK: A node that runs

    /// Three entries of group one, the second of them damaged, and one of group two.
    private static func damagedLog() throws -> ReplicatedLog {
        let device = MemoryLogDevice()
        let log = try ReplicatedLog.open(
            device: device, identity: LogIdentity(cluster: ClusterID(1), node: NodeID(2)),
            settings: LogSettings(segmentBytes: 64 << 10)
        ).log
        for (group, index) in [(one, 1), (one, 2), (one, 3), (two, 1)] as [(GroupID, UInt64)] {
            try log.append([GroupAppend(group: group, entries: [entry(index)])])
            try log.sync()
        }
        // Sector 1 is the mark of the opening.
        device.flipBit(SegmentNumber(1), byte: 3 * 512 + 99, bit: 2)
        return log
    }

    private static func repair(
        _ log: ReplicatedLog, _ consensus: Mailbox<NodeEvent>
    ) -> LogRepair {
        LogRepair(log: log, consensus: consensus, metrics: NodeMetrics(), logger: logger)
    }

    @Test func consensusHearsOfDamageBeforeTheReadThatMetItIsAnswered() throws {
        let log = try Self.damagedLog()
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let fetches = Mailbox<FetchWork>(capacity: 10, sharedByTakers: true)
        let request = FetchRequest(
            id: 1, replica: ReplicaID(3), first: LogIndex(2), through: LogIndex(3), maxBytes: 999)
        fetches.postRegardless(FetchWork(group: Self.one, request: request))
        fetches.close()
        LogFetcher(
            repair: Self.repair(log, consensus), mailbox: fetches, consensus: consensus
        ).run()

        var events: [NodeEvent] = []
        _ = consensus.take(into: &events, until: 1)
        guard events.count == 2, case .tell = events[0], case .fetched(_, let fetched) = events[1]
        else {
            Issue.record("\(events.count) events")
            return
        }
        #expect(fetched == FetchedEntries(request: request, entries: nil))
        #expect(log.damaged(of: Self.one) == [LogIndex(2)...LogIndex(2)])
    }

    /// Of one of two members, which has no records.
    private static func stateGuard(
        in path: String, fatal: @escaping @Sendable (String) -> Void
    ) throws -> StateGuard {
        let members = [NodeID(1), NodeID(2)].map { ClusterMember($0, role: .voter, addresses: []) }
        return StateGuard(
            stores: [:],
            directory: try DataDirectory.open(path: path, cluster: ClusterID(1), node: NodeID(2)),
            mark: RebuildMark(), disputes: [:], consensus: Mailbox(capacity: 10),
            roster: PeerRoster(Membership(members: members), revision: 0), own: NodeID(2),
            metrics: NodeMetrics(), logger: logger, fatal: fatal)
    }

    private static func applier(
        _ log: ReplicatedLog, _ mailbox: Mailbox<ApplyEvent>, _ consensus: Mailbox<NodeEvent>,
        in path: String, repairPatience: UInt64 = 60_000_000_000,
        fatal: @escaping @Sendable (String) -> Void
    ) throws -> Applier {
        Applier(
            stores: [:], repair: repair(log, consensus), lane: ApplyLane(mailbox: mailbox),
            consensus: consensus,
            leases: Mailbox(capacity: 10), completions: CompletionTable(),
            remover: Remover(
                stores: [:], engine: MemoryEngine(), metrics: NodeMetrics(), fatal: fatal),
            own: NodeID(2), incarnation: 1, metrics: NodeMetrics(), watchFeed: WatchFeed {},
            stateGuard: try stateGuard(in: path, fatal: fatal), board: StatusBoard(),
            repairPatience: repairPatience,
            fatal: fatal)
    }

    /// What is said to have been applied, until it is this, or for half a minute.
    private static func applied(
        _ consensus: Mailbox<NodeEvent>, until last: AppliedReport
    ) -> [AppliedReport] {
        var reports: [AppliedReport] = []
        var events: [NodeEvent] = []
        let deadline = monotonicNanoseconds() + 30_000_000_000
        while !reports.contains(last), monotonicNanoseconds() < deadline {
            _ = consensus.take(into: &events, until: deadline)
            for case .applied(let report) in events { reports.append(report) }
        }
        return reports
    }

    @Test func aDamagedEntryIsAppliedOnceItIsMendedAndHoldsUpNoOtherGroup() throws {
        try withTemporaryDirectory { path in
            let log = try Self.damagedLog()
            let consensus = Mailbox<NodeEvent>(capacity: 100)
            let mailbox = Mailbox<ApplyEvent>(capacity: 100)
            let applier = try Self.applier(log, mailbox, consensus, in: path) {
                Issue.record("\($0)")
            }
            for (group, last) in [(Self.one, LogIndex(3)), (Self.two, LogIndex(1))] {
                let range = CommittedRange(first: LogIndex(1), through: last, entries: nil)
                mailbox.postRegardless(.apply(ApplyWork(group: group, range: range)))
            }
            let thread = DedicatedThread(name: "apply") { applier.run() }
            func report(_ group: GroupID, _ index: UInt64) -> AppliedReport {
                AppliedReport(group: group, through: LogIndex(index), term: Term(1))
            }

            let before = Self.applied(consensus, until: report(Self.two, 1))
            #expect(before == [report(Self.one, 1), report(Self.two, 1)])
            // Found in the group's next turn; contents that nobody lacks would be passed over.
            Self.wait { log.damaged(of: Self.one) == [LogIndex(2)...LogIndex(2)] }
            try log.append([GroupAppend(group: Self.one, repaired: [Self.entry(2)])])
            try log.sync()
            let after = Self.applied(consensus, until: report(Self.one, 3))
            #expect(after == [report(Self.one, 3)])
            mailbox.close()
            thread.join()
        }
    }

    // MARK: What nobody can mend

    /// For half a minute at most.
    private static func wait(until isSo: () -> Bool) {
        for _ in 0..<600 {
            if isSo() { return }
            Thread.sleep(forTimeInterval: 0.05)
        }
    }

    /// The others may have cut it off.
    @Test func aNodeEndsOverAnEntryThatNobodyGivesBack() throws {
        try withTemporaryDirectory { path in
            let mailbox = Mailbox<ApplyEvent>(capacity: 10)
            let reasons = Mutex<[String]>([])
            let applier = try Self.applier(
                Self.damagedLog(), mailbox, Mailbox(capacity: 10), in: path, repairPatience: 1
            ) { reason in
                reasons.withLock { $0.append(reason) }
            }
            let range = CommittedRange(first: LogIndex(2), through: LogIndex(3), entries: nil)
            mailbox.postRegardless(.apply(ApplyWork(group: Self.one, range: range)))
            let thread = DedicatedThread(name: "apply") { applier.run() }
            Self.wait { reasons.withLock { !$0.isEmpty } }
            mailbox.close()
            thread.join()
            let reason = reasons.withLock { $0.first } ?? ""
            #expect(reason.contains("committed entry 2 cannot be read"), "\(reason)")
        }
    }

    /// Where the other members are lost, they are the last copy of what was acknowledged.
    @Test func entriesOfAQuarantinedGroupStayUntilTheLogIsTooLong() throws {
        try withTemporaryDirectory { path in
            let fatal: @Sendable (String) -> Void = { Issue.record("\($0)") }
            let stateGuard = try Self.stateGuard(in: path, fatal: fatal)
            // Several segments, in the first of which both groups have some.
            let log = try Self.damagedLog()
            for index in UInt64(4)...300 {
                try log.append([GroupAppend(group: Self.one, entries: [Self.entry(index)])])
                try log.sync()
            }
            stateGuard.quarantined(Self.one)
            let atOnce = stateGuard.takeUnneeded()
            let trimmer = LogTrimmer(
                stores: [:], engine: MemoryEngine(), log: log, bytesKept: 64 << 10,
                consensus: Mailbox(capacity: 10), metrics: NodeMetrics(), logger: Self.logger,
                stateGuard: stateGuard, fatal: fatal)
            let thread = DedicatedThread(name: "trim") { trimmer.run() }
            var unneeded: [GroupID] = []
            Self.wait {
                unneeded = stateGuard.takeUnneeded()
                return !unneeded.isEmpty
            }
            trimmer.close()
            thread.join()
            #expect(atOnce == [])
            #expect(unneeded == [Self.one])
        }
    }

    /// Where each that could lead group 0 is quarantined elsewhere.
    @Test func groupZeroIsNotHandedRoundWithoutAPause() {
        let keeper = MembershipKeeper()
        let second: UInt64 = 1_000_000_000
        let may = [1, 2, 10, 11, 12].map { keeper.beginHandover(now: $0 * second) }
        #expect(may == [true, false, false, true, false])
    }

    /// As a log that has lost all that it held of these groups.
    private func forget(_ groups: [GroupID], _ cluster: TestCluster, _ name: String) throws {
        let configuration = try cluster.configuration(name)
        let device = try FileLogDevice(directory: "\(cluster.path)/\(name)/log")
        defer { device.release() }
        let log = try ReplicatedLog.open(
            device: device,
            identity: LogIdentity(cluster: configuration.clusterID, node: configuration.ownID),
            settings: LogSettings(
                segmentBytes: configuration.logSegmentBytes, requireExisting: true)
        ).log
        try log.append(groups.map { GroupAppend(group: $0, isReset: true) })
        try log.seal()
    }

    @Test func whoHasForgottenOneGroupGoesOnWithTheOthers() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let victim = cluster.names.first { $0 != leader } ?? ""
            let plain = try cluster.client(of: victim)
            let fhir = try cluster.client(keyspace: "fhir")
            _ = try await plain.put([1], [1])
            _ = try await fhir.put([1], [1])
            await cluster.stop(victim)
            try forget([KeyspaceID.fhir.group], cluster, victim)
            try await cluster.start(victim)
            let node = try #require(cluster.running[victim]?.node)
            for _ in 0..<600 where node.context.metrics.groupsQuarantined.value == 0 {
                try await Task.sleep(for: .milliseconds(50))
            }
            #expect(node.context.metrics.groupsQuarantined.value == 1)
            let stale = await node.reads.read(.fhir, linearizable: false, { _ in 1 })
            #expect(stale == .failure(.untrusted))
            _ = try await plain.put([2], [2])
            #expect(try await plain.get(.all).count == 2)
            // The group itself goes on without it.
            _ = try await fhir.put([2], [2])
            #expect(try await fhir.get(.all).count == 2)

            await cluster.stop(victim)
            try forget(GroupSetup.groupIDs, cluster, victim)
            let (reasons, continuation) = AsyncStream.makeStream(of: String.self)
            let limit = Task {
                try await Task.sleep(for: .seconds(30))
                continuation.yield("nobody stopped it within 30 seconds")
            }
            try await cluster.start(victim) { continuation.yield($0) }
            var iterator = reasons.makeAsyncIterator()
            let reason = await iterator.next() ?? ""
            limit.cancel()
            #expect(reason.contains("serves no other group"), "\(reason)")
            await plain.close()
            await fhir.close()
        }
    }
}
