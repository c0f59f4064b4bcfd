import FHIRAPI
import FHIRDatabase
import NIOCore
import NIOPosix
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Testing

@testable import NodeRuntime

/// The rounds that the reads of one FHIR request take, and when those reads stop.
@Suite(.serialized) struct RequestReadsTests {
    private static let key: Bytes = Bytes("$test".utf8)

    private static func put(_ value: Bytes, _ records: StoreRecordService) async throws {
        let txn = TxnRequest(success: [.put(PutRequest(key: key, value: value))])
        _ = try await records.execute(txn)
    }

    private static func read(_ records: StoreRecordService) async throws -> Bytes? {
        try await records.record(key, at: nil)?.value
    }

    /// The rounds and proposals that a member has asked for.
    private static func asked(_ node: Node) -> Int {
        node.context.board.requests(of: KeyspaceID.fhir.group)
    }

    private static func within(_ reads: RequestReads, _ body: () async throws -> Void) async throws
    {
        let context = FHIRContext { $0.reads = reads }
        try await context.run(body)
    }

    @Test(arguments: [false, true])
    func readsShareOneRoundThatSeesEarlierWrites(beginsEarly: Bool) async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let nodes: [Node] = cluster.running.values.map(\.node)
            for (number, node) in nodes.enumerated() {
                let value: Bytes = [UInt8(number)]
                let records = StoreRecordService(store: NodeStore(node))
                try await Self.put(value, StoreRecordService(store: NodeStore(nodes[0])))
                let before: Int = Self.asked(node)
                try await Self.within(RequestReads()) {
                    if beginsEarly { records.beginRound() }
                    async let concurrent: Bytes? = Self.read(records)
                    let first: Bytes? = try await Self.read(records)
                    let second: Bytes? = try await concurrent
                    let third: Bytes? = try await Self.read(records)
                    #expect(first == value && second == value && third == value)
                }
                #expect(Self.asked(node) - before == 1)
            }
        }
    }

    @Test(arguments: ["write", "wait", "end"])
    func sharingEnds(at event: String) async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node: Node = try #require(cluster.running["n1"]?.node)
            let (records, reads) = (StoreRecordService(store: NodeStore(node)), RequestReads())
            try await Self.within(reads) {
                _ = try await Self.read(records)
                switch event {
                case "write": try await Self.put([1], records)
                case "wait": await records.wait(whileStatusIs: records.status, until: .now)
                default: reads.end()
                }
                let before: Int = Self.asked(node)
                for _ in 0..<2 { _ = try await Self.read(records) }
                #expect(Self.asked(node) - before == 2)
            }
        }
    }

    @Test func aFailedRoundFailsItsWaitersAndLaterReads() {
        let (rounds, group) = (SharedRounds(), KeyspaceID.fhir.group)
        let failures = Mutex<Int>(0)
        func join(_ group: GroupID) -> String {
            let step: SharedRounds.Step = rounds.join(group) { outcome in
                if case .failure = outcome { failures.withLock { $0 += 1 } }
            }
            switch step {
            case .begin: return "begin"
            case .wait: return "wait"
            case .ended(.success): return "read"
            case .ended(.failure): return "fail"
            }
        }
        var steps: [String] = [join(group), join(group), join(KeyspaceID.default.group)]
        rounds.finish(group, .failure(.noLeader))
        steps.append(join(group))
        let count: Int = failures.withLock { $0 }
        #expect(steps == ["begin", "wait", "begin", "fail"] && count == 1)
    }

    /// The value is too large for the event loop, so the read moves to a read thread, as a long search does.
    @Test(arguments: [true, false], ["cancel", "abandon", "nothing"])
    func aBriefReadStopsUnlessItIsForTheAuditLog(isStoppable: Bool, event: String) async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node: Node = try #require(cluster.running["n1"]?.node)
            let (records, reads) = (StoreRecordService(store: NodeStore(node)), RequestReads())
            try await Self.put(Bytes(repeating: 7, count: LoopReads.bytesMax + 1), records)
            let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
            let search: BriefRead = { reader throws(RecordReadFailure) in
                _ = try reader.record(Self.key)
                _ = reader.isAwaited?()
                return (nil, 0)
            }
            let task = Task<Void, any Error> {
                if event == "cancel" { withUnsafeCurrentTask { $0?.cancel() } }
                if event == "abandon" { reads.abandon() }
                try await Self.within(reads) {
                    _ = try await records.readBriefly(
                        linearizable: true, on: loop, isStoppable: isStoppable, discard: {}, search)
                }
            }
            var hasStopped: Bool = false
            if case .failure = await task.result { hasStopped = true }
            #expect(hasStopped == (isStoppable && event != "nothing"))
        }
    }
}
