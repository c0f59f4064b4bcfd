import Consensus
import Primitives
import ReplicatedLog
import StorageEngine
import Synchronization
import Testing
import Threading

@testable import MultiRaft
@testable import NodeRuntime

@Suite struct GroupCommitterTests {
    private static let group = GroupID(1)

    private static func open(_ device: any LogDevice) throws -> ReplicatedLog {
        try ReplicatedLog.open(
            device: device, identity: LogIdentity(cluster: ClusterID(1), node: NodeID(2)),
            settings: LogSettings(segmentBytes: 64 << 10)
        ).log
    }

    /// One entry, and a message that may leave once it is durable.
    private static func acknowledgedAppend() -> AppendBatch {
        let entry = LogEntry(
            term: Term(1), index: LogIndex(1), timestamp: HybridTimestamp(microseconds: 1),
            payload: .command([1]))
        var batch = AppendBatch()
        batch.append(
            AppendWork(
                ticket: AppendTicket(1), hardState: HardState(term: Term(1)), replacedFrom: nil,
                entries: [entry], messagesAfterDurable: []), of: group)
        var acknowledgement = NodeMessages(incarnation: 1)
        acknowledgement.append(
            RaftMessage(
                group: group, from: ReplicaID(2), to: ReplicaID(1), term: Term(1),
                kind: .staleTerm))
        batch.send([NodeBatch(to: NodeID(1), messages: acknowledgement)])
        return batch
    }

    /// An answer to a message that waited for the disk must not overtake the news that the disk has
    /// it: a replica that is told of an acknowledgement which it does not know it gave takes its own
    /// disk for one that has forgotten, and stops for good.
    @Test func theReplicaKnowsWhatIsDurableBeforeAnyPeerHearsOfIt() throws {
        let log = try Self.open(MemoryLogDevice())
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let batches = Mailbox<AppendBatch>(capacity: 10)
        let heard = Mutex<[(to: NodeID, known: [InGroup<AppendTicket>])]>([])
        let committer = GroupCommitter(
            log: log, mailbox: batches, consensus: consensus, metrics: NodeMetrics(),
            send: { batch in
                var events: [NodeEvent] = []
                _ = consensus.take(into: &events, until: 1)
                let known: [InGroup<AppendTicket>] = events.flatMap { event in
                    guard case .durable(let tickets) = event else {
                        return [InGroup<AppendTicket>]()
                    }
                    return tickets
                }
                heard.withLock { $0.append((to: batch.to, known: known)) }
            }, fatal: { Issue.record("\($0)") })

        batches.postRegardless(Self.acknowledgedAppend())
        batches.close()
        committer.run()

        let sent = heard.withLock { $0 }
        #expect(sent.map(\.to) == [NodeID(1)])
        #expect(sent.first?.known == [InGroup(Self.group, AppendTicket(1))])
        #expect(log.bounds(of: Self.group).last == LogIndex(1))
    }

    /// The segments that its entries stand in are those of all groups. What still waits to be written for it goes
    /// first.
    @Test func theLogLetsGoOfAGroupThatNobodyNeeds() throws {
        let log = try Self.open(MemoryLogDevice())
        let batches = Mailbox<AppendBatch>(capacity: 10)
        let quarantined = Mutex([Self.group])
        let committer = GroupCommitter(
            log: log, mailbox: batches, consensus: Mailbox(capacity: 10), metrics: NodeMetrics(),
            send: { _ in }, fatal: { Issue.record("\($0)") },
            quarantined: {
                quarantined.withLock { groups in
                    defer { groups = [] }
                    return groups
                }
            })
        batches.postRegardless(Self.acknowledgedAppend())
        batches.close()
        committer.run()
        let (first, last) = log.bounds(of: Self.group)
        #expect(first == LogIndex(2) && last == LogIndex(1))
    }

    /// A replica that slept until its next tick would commit, and apply, that much later.
    @Test func theReplicaIsWokenForWhatIsDurable() async throws {
        let log = try Self.open(MemoryLogDevice())
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let batches = Mailbox<AppendBatch>(capacity: 10)
        let committer = GroupCommitter(
            log: log, mailbox: batches, consensus: consensus, metrics: NodeMetrics(),
            send: { _ in }, fatal: { Issue.record("\($0)") })
        let deadline = monotonicNanoseconds() + 20_000_000_000
        let isWoken = Mutex(false)
        let replica = DedicatedThread(name: "replica") {
            var events: [NodeEvent] = []
            _ = consensus.take(into: &events, until: deadline)
            let isInTime = monotonicNanoseconds() < deadline
            isWoken.withLock { $0 = isInTime }
        }
        // It should sleep by then. Where it does not yet, it needs no waking.
        try await Task.sleep(for: .milliseconds(50))
        batches.postRegardless(Self.acknowledgedAppend())
        batches.close()
        committer.run()
        replica.join()
        let result = isWoken.withLock { $0 }
        #expect(result)
    }

    /// That an append may find its space ready, nobody who waits for another is to pay for.
    @Test func theDeviceMakesSpaceReadyOnceEverybodyHasBeenTold() throws {
        let device = PreparedDevice()
        let log = try Self.open(device)
        let batches = Mailbox<AppendBatch>(capacity: 10)
        let preparationsWhenTold = Mutex<[Int]>([])
        let committer = GroupCommitter(
            log: log, mailbox: batches, consensus: Mailbox(capacity: 10), metrics: NodeMetrics(),
            send: { _ in
                let count = device.preparations.withLock { $0 }
                preparationsWhenTold.withLock { $0.append(count) }
            }, fatal: { Issue.record("\($0)") })
        batches.postRegardless(Self.acknowledgedAppend())
        batches.close()
        committer.run()

        let whenTold = preparationsWhenTold.withLock { $0 }
        let atTheEnd = device.preparations.withLock { $0 }
        #expect(whenTold == [0])
        #expect(atTheEnd == 1)
    }

    /// The device has lost the last write that it acknowledged. With nothing behind it that would
    /// look like a write that a crash tore; the node has been idle for a while, though.
    @Test func whatTheDeviceLostIsNotTakenForTornOnceTheLogHasBeenIdle() async throws {
        let device = MemoryLogDevice()
        let log = try Self.open(device)
        let segment = SegmentNumber(1)
        let opened = device.contents(of: segment)
        let batches = Mailbox<AppendBatch>(capacity: 10)
        let appended = Mutex<Bytes>([])
        let committer = GroupCommitter(
            log: log, mailbox: batches, consensus: Mailbox(capacity: 10), metrics: NodeMetrics(),
            send: { _ in appended.withLock { $0 = device.contents(of: segment) } },
            fatal: { Issue.record("\($0)") }, idleNanoseconds: 1_000_000)
        let thread = DedicatedThread(name: "committer") { committer.run() }
        batches.postRegardless(Self.acknowledgedAppend())
        for _ in 0..<60_000
        where appended.withLock({ $0.isEmpty || device.contents(of: segment) == $0 }) {
            try await Task.sleep(for: .milliseconds(1))
        }
        // A crash now: the node is still running.
        let written = appended.withLock { $0 }
        let disk = device.copy()
        batches.close()
        thread.join()

        for offset in opened.indices where opened[offset] != written[offset] {
            disk.overwrite(segment, at: offset, [opened[offset]])
        }
        #expect(throws: LogError.self) { try Self.open(disk) }
    }
}

/// Counts how often it was given time to make something ready.
private final class PreparedDevice: LogDevice {
    let preparations = Mutex(0)
    private let disk = MemoryLogDevice()

    func prepare() { preparations.withLock { $0 += 1 } }

    func listSegments() throws(LogDeviceError) -> [LogDeviceSegment] { try disk.listSegments() }
    func create(
        _ segment: SegmentNumber, bytes: Int, header: UnsafeRawBufferPointer
    ) throws(LogDeviceError) {
        try disk.create(segment, bytes: bytes, header: header)
    }
    func read(
        _ segment: SegmentNumber, at offset: Int, into buffer: UnsafeMutableRawBufferPointer
    ) throws(LogDeviceError) {
        try disk.read(segment, at: offset, into: buffer)
    }
    func write(
        _ segment: SegmentNumber, at offset: Int, _ bytes: UnsafeRawBufferPointer
    ) throws(LogDeviceError) {
        try disk.write(segment, at: offset, bytes)
    }
    func sync(_ segment: SegmentNumber) throws(LogDeviceError) { try disk.sync(segment) }
    func remove(_ segment: SegmentNumber) throws(LogDeviceError) { try disk.remove(segment) }
}
