import struct Foundation.Data
import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Synchronization
import Testing
import Threading
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime

/// What would take long must cost nobody else.
@Suite(.serialized) struct ScanTests {
    /// Ranges may take minutes where there are many records. Who reads one of them, or asks whether the member
    /// lives, has nothing to do with that.
    @Test func endlessScansKeepNobodyFromReadingAKey() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let count = 2 * (node.configuration.pools.running + node.configuration.pools.scan)
            let isOver = Mutex(false)
            // So that a read which waits for them fails, and does not wait for ever.
            let end = monotonicNanoseconds() + 20_000_000_000
            let (ends, continuation) = AsyncStream.makeStream(of: Result<Int, NodeError>.self)
            for _ in 0..<count {
                node.reads.read(.default, linearizable: false) { found in
                    node.reads.scan(
                        found, of: .default,
                        isWanted: { monotonicNanoseconds() < end && !isOver.withLock { $0 } },
                        Self.endlessScan, completion: { continuation.yield($0) })
                }
            }
            let read = await node.reads.read(.default, linearizable: false) { reader in
                reader.revision
            }
            let scansWereRunning = monotonicNanoseconds() < end
            isOver.withLock { $0 = true }
            #expect(read == .success(Revision(1)))
            #expect(scansWereRunning)
            for await result in ends.prefix(count) { #expect(result == .failure(.readTimedOut)) }
        }
    }

    /// It is too long for a read thread, and all scan threads are held.
    @Test func aReadOfMediumLengthPassesTheLongOnes() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let hold = Hold()
            defer { hold.letGo() }
            for _ in 0..<64 {
                let waiter = ReadWaiter(deadline: .max, asked: 0) { _ in hold.keep() }
                let work = ReadWork(group: KeyspaceID.default.group, waiters: [waiter])
                let isTaken = node.context.mailboxes.scans.post(work)
                #expect(isTaken)
            }
            let attempts = Mutex(0)
            let origin = HTTPRequestOrigin(peer: nil, requestID: nil)
            let result = await NodeStore(node).scan(.default, for: origin) { reader -> Int in
                let attempt: Int = attempts.withLock {
                    $0 += 1
                    return $0
                }
                return attempt == 1 ? Self.endlessScan(reader) : attempt
            }
            #expect(result == .success(2))
            #expect(hold.isOn, "it has waited for the long reads")
        }
    }

    @Test func aReadThatExpiresInALocalQueueFailsAsOverload() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let result: Result<Void, NodeError> = await withCheckedContinuation { continuation in
                let waiter = ReadWaiter(deadline: 0, asked: enduringNanoseconds()) {
                    continuation.resume(returning: $0.map { _ in })
                }
                let work = ReadWork(group: KeyspaceID.default.group, waiters: [waiter])
                if !node.context.mailboxes.scans.post(work) { waiter.run(.failure(.stopping)) }
            }
            #expect(throws: NodeError.overloaded) { try result.get() }
        }
    }

    private static let endlessScan: @Sendable (RecordReader) -> Int = { reader in
        while reader.isAwaited?() == true { usleep(1_000) }
        return 0
    }

    /// Whatever they answer with, they may go through many rows: so they wait for a thread among their like where a
    /// reading thread has no time for them.
    @Test func queriesAndListsOfLeasesAreLongReads() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            cluster.scanNanoseconds = 0
            // All of them are to wait at once, however slow this machine is.
            cluster.requestPatience = .seconds(60)
            await cluster.stop("n1")
            try await cluster.start("n1")
            let running = try #require(cluster.running["n1"])
            let node = running.node
            _ = try await node.proposer.submit(
                .lease(.grant(LeaseID(7), seconds: 36_000)), to: .default
            ).get()
            for key: UInt8 in 1...2 {
                let put = PutRequest(
                    key: [key], value: [], lease: 7, terms: [IndexTerm(name: [1], value: [1])])
                _ = try await node.proposer.submit(.operation(.put(put)), to: .default).get()
            }
            let hold = Hold()
            defer { hold.letGo() }
            for _ in 0..<node.configuration.pools.scan {
                let waiter = ReadWaiter(deadline: .max, asked: 0) { _ in hold.keep() }
                let work = ReadWork(group: KeyspaceID.default.group, waiters: [waiter])
                let isTaken = node.context.mailboxes.scans.post(work)
                #expect(isTaken)
            }
            try await Self.untilLongReadsWait(0, node)

            let client = running.server.makeLocalClient()
            let match = Spine_V1_TermMatch.with {
                $0.name = Data([1])
                $0.exact = Data([1])
            }
            let query = Spine_V1_QueryRequest.with { $0.clauses = [.with { $0.anyOf = [match] }] }
            let past = Spine_V1_QueryRequest.with {
                $0.clauses = query.clauses
                $0.revision = 2
            }
            let keys = Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = 7
                $0.keys = true
            }
            async let newest: Spine_V1_QueryResponse = Self.answer(
                to: query, MethodPath.Records.query, client)
            async let former: Spine_V1_QueryResponse = Self.answer(
                to: past, MethodPath.Records.query, client)
            async let held: Etcdserverpb_LeaseTimeToLiveResponse = Self.answer(
                to: keys, MethodPath.Lease.timeToLive, client)
            async let leases: Etcdserverpb_LeaseLeasesResponse = Self.answer(
                to: Etcdserverpb_LeaseLeasesRequest(), MethodPath.Lease.leases, client)
            try await Self.untilLongReadsWait(4, node)
            hold.letGo()
            let answers = try await (newest, former, held, leases)
            #expect(answers.0.records.map(\.key) == [Data([1]), Data([2])])
            #expect(answers.1.records.map(\.key) == [Data([1])])
            #expect(answers.2.keys == [Data([1]), Data([2])])
            #expect(answers.3.leases.map(\.id) == [7])
            await client.close()
        }
    }

    /// One that is far behind reads without a pause. So it must not need what other reads wait for.
    @Test func aFeedNeedsNoReadingThread() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let running = try #require(cluster.running["n1"])
            let put = PutRequest(key: [1], value: [])
            _ = try await running.node.proposer.submit(.operation(.put(put)), to: .default).get()
            let hold = Hold()
            defer { hold.letGo() }
            for _ in 0..<running.node.configuration.pools.read {
                running.node.reads.read(.default, linearizable: false) {
                    (_: Result<RecordReader, NodeError>) -> Void in hold.keep()
                }
            }
            let client = running.server.makeLocalClient()
            let request = Spine_V1_FeedRequest.with { $0.fromRevision = 2 }
            let bytes: [UInt8] = try request.serializedBytes()
            let feed = client.serverStreaming(MethodPath.Records.feed, ByteBuffer(bytes: bytes))
            var keys: [Data] = []
            for try await message in feed {
                let response = try Spine_V1_FeedResponse(serializedBytes: Array(buffer: message))
                keys += response.changes.map(\.key)
                if !keys.isEmpty { break }
            }
            #expect(keys == [Data([1])])
            #expect(hold.isOn, "the feed has waited for the reads")
            await client.close()
        }
    }

    private static func untilLongReadsWait(_ count: Int, _ node: Node) async throws {
        let end = ContinuousClock.now + .seconds(60)
        while node.context.mailboxes.scans.count != count {
            try #require(
                ContinuousClock.now < end,
                "\(node.context.mailboxes.scans.count) wait, not \(count)")
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    static func answer<Response: SwiftProtobuf.Message>(
        to request: some SwiftProtobuf.Message, _ path: String, _ client: RPCClient
    ) async throws -> Response {
        let bytes: [UInt8] = try request.serializedBytes()
        let answer = try await client.unary(path, ByteBuffer(bytes: bytes))
        return try Response(serializedBytes: Array(buffer: answer))
    }

    /// Every member goes through its ranges as it applies it, and all writes wait.
    @Test func aTransactionThatWritesMayNotReadALongRange() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            for number in 0..<4 {
                let put = PutRequest(key: Array("k\(number)".utf8), value: [])
                _ = try await node.proposer.submit(.operation(.put(put)), to: .default).get()
            }
            var service = EtcdService(store: NodeStore(node))
            service.keysReadByWritesMax = 3
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let server = RPCServer(
                methods: service.methods, group: MultiThreadedEventLoopGroup.singleton,
                logger: logger)
            let client = server.makeLocalClient()
            let three = try await Self.refusal(upTo: "k3", client)
            #expect(three == nil)
            let four = try await Self.refusal(upTo: "k4", client)
            #expect(four?.code == .invalidArgument)
            #expect(four?.message.hasPrefix("etcdserver: request is too large") == true)
            let revision = await node.reads.read(.default) { reader in reader.revision }
            #expect(revision == .success(Revision(6)))
            await client.close()
            await server.stop(within: .seconds(1))
        }
    }

    /// Of a put under the condition that all keys from `k0` up to another are there.
    ///
    /// - Returns: nil: it was done.
    private static func refusal(upTo end: String, _ client: RPCClient) async throws -> RPCStatus? {
        let txn = Etcdserverpb_TxnRequest.with {
            $0.compare = [
                .with {
                    $0.key = Data("k0".utf8)
                    $0.rangeEnd = Data(end.utf8)
                    $0.result = .greater
                }
            ]
            $0.success = [.with { $0.requestPut.key = Data("put".utf8) }]
        }
        let bytes: [UInt8] = try txn.serializedBytes()
        do throws(RPCClientError) {
            _ = try await client.unary(MethodPath.KV.txn, ByteBuffer(bytes: bytes))
            return nil
        } catch {
            return error.status
        }
    }
}

/// Keeps threads from everybody else until it is let go; but not for ever, so that a test can fail.
private final class Hold: Sendable {
    private let end = monotonicNanoseconds() + 60_000_000_000
    private let isOver = Atomic(false)

    var isOn: Bool { !isOver.load(ordering: .relaxed) && monotonicNanoseconds() < end }
    func keep() { while isOn { usleep(1_000) } }
    func letGo() { isOver.store(true, ordering: .relaxed) }
}
