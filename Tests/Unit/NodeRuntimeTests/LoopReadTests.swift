import struct Foundation.Data
import NIOCore
import NIOPosix
import Primitives
import RPC
import RecordModel
import RecordStore
import RocksDBEngine
import StorageEngine
import StoreAPI
import SwiftProtobuf
import Testing
import WireProtocol

@testable import NodeRuntime

@Suite(.serialized) struct LoopReadTests {
    private static func read(_ key: Bytes, _ mode: ReadMode, from node: Node) async throws -> (
        value: Bytes?, wasOnLoop: Bool
    ) {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let origin = HTTPRequestOrigin(peer: nil, requestID: nil, loop: loop)
        var context = RequestContext(origin, keyspace: .default)
        context.isBrief = true
        return try await withCheckedThrowingContinuation { waiting in
            NodeStore(node).scan(mode: mode, context) {
                reader throws(RecordReadFailure) -> (value: Bytes?, wasOnLoop: Bool) in
                (try reader.record(key)?.value, loop.inEventLoop)
            } completion: {
                waiting.resume(with: $0)
            }
        }
    }

    @Test(arguments: [true, false])
    func aColdCacheOrALargeValueMovesTheReadToThePool(linearizable: Bool) async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let mode = ReadMode(linearizable: linearizable)
            let values: [Bytes] = [100, LoopReads.bytesMax + 1].map {
                Bytes(repeating: 7, count: $0)
            }
            var node: Node = try #require(cluster.running["n1"]?.node)
            for (key, value) in [([1], values[0]), ([2], values[1])] as [(Bytes, Bytes)] {
                let put = PutRequest(key: key, value: value)
                _ = try await node.proposer.submit(.operation(.put(put)), to: .default).get()
            }
            var found = try await Self.read([1], mode, from: node)
            #expect(found.value == values[0] && found.wasOnLoop)
            found = try await Self.read([2], mode, from: node)
            #expect(found.value == values[1] && !found.wasOnLoop)

            await cluster.stop("n1")
            try await cluster.start("n1")
            node = try #require(cluster.running["n1"]?.node)
            // A compaction can follow a restart. Between the two reads, it would make the block cold again.
            await node.caughtUp()
            try node.storage.engine.compactRange(KeySpan(lower: [0x00], upper: [0xFF]))
            found = try await Self.read([1], mode, from: node)
            #expect(found.value == values[0])
            found = try await Self.read([1], mode, from: node)
            #expect(found.value == values[0] && found.wasOnLoop)
            #expect(node.context.metrics.damageFound.value == 0)
            #expect(node.context.stores[.defaultKeyspace]?.trust == .trusted)
        }
    }

    /// The longer reads exceed the loop's budget halfway, and start again on a read thread.
    @Test func aBriefReadGivesWhatAnyOtherReadGives() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node: Node = try #require(cluster.running["n1"]?.node)
            var random = SeededGenerator(seed: 1)
            let keys: [Bytes] = (0..<1_000).map { Bytes("\(1_000 + $0)".utf8) }
            for part in stride(from: 0, to: keys.count, by: 100) {
                let puts: [RecordModel.Operation] = keys[part..<part + 100].map {
                    .put(
                        PutRequest(
                            key: $0,
                            value: Bytes(repeating: 7, count: .random(in: 0..<300, using: &random)))
                    )
                }
                _ = try await node.proposer.submit(
                    .operation(.txn(TxnRequest(success: puts))), to: .default
                ).get()
            }
            let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
            var places: Set<Bool> = []
            for shift in 0..<40 {
                let count: Int = 1 << (shift % 10) + .random(in: 0..<50, using: &random)
                let range = KeyRange(lower: keys[shift], end: .before(keys[shift + count]))
                var results: [[Record]] = []
                for isBrief in [true, false] {
                    var context = RequestContext(
                        HTTPRequestOrigin(peer: nil, requestID: nil, loop: loop), keyspace: .default
                    )
                    context.isBrief = isBrief
                    let found: ([Record], Bool) = try await withCheckedThrowingContinuation {
                        waiting in
                        NodeStore(node).scan(mode: .linearizable, context) {
                            reader throws(RecordReadFailure) -> ([Record], Bool) in
                            (try reader.range(RangeRequest(range: range)).records, loop.inEventLoop)
                        } completion: {
                            waiting.resume(with: $0)
                        }
                    }
                    results.append(found.0)
                    if isBrief { places.insert(found.1) }
                }
                #expect(results[0] == results[1] && results[0].count == count)
            }
            #expect(places == [true, false])
        }
    }

    /// A get is tried on the event loop, and etcd's has an encoder of its own. A transaction's range has neither.
    @Test func aGetGivesWhatATransactionGives() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let running: TestCluster.Running = try #require(cluster.running["n1"])
            let client: RPCClient = running.server.makeLocalClient()
            let metrics: NodeMetrics = running.node.context.metrics
            var random = SeededGenerator(seed: 1)
            func any(_ numbers: Int...) -> Int { numbers.randomElement(using: &random) ?? 0 }
            var outcomes: Set<String> = []
            for step in 0..<200 {
                let key = Data([UInt8(any(1, 2, 3, 4))])
                if step % 4 == 0 {
                    let value = Bytes(repeating: UInt8(step), count: any(0, 300, 300, 70_000))
                    let write: RecordModel.Operation =
                        step % 20 == 0
                        ? .deleteRange(DeleteRangeRequest(range: .key(Bytes(key))))
                        : .put(PutRequest(key: Bytes(key), value: value))
                    _ = try await running.node.proposer.submit(.operation(write), to: .default)
                        .get()
                }
                var range = Etcdserverpb_RangeRequest()
                range.key = key
                range.revision = Int64(any(0, 0, 0, 1 + step / 8, 1_000))
                range.limit = Int64(any(0, 1))
                range.serializable = any(0, 1) == 1
                range.keysOnly = any(0, 0, 0, 1) == 1
                range.countOnly = any(0, 0, 0, 0, 1) == 1
                range.minModRevision = Int64(any(0, 0, 0, step / 5))
                range.maxCreateRevision = Int64(any(0, 0, 0, step / 8))
                outcomes.insert(try await Self.compare(range, client))
            }
            #expect(outcomes == ["found", "none", "refused"])
            #expect(metrics.readsOnLoop.value > 100 && metrics.readsMovedToPool.value > 40)
            await client.close()
        }
    }

    private static func compare(_ range: Etcdserverpb_RangeRequest, _ client: RPCClient)
        async throws -> String
    {
        var txn = Etcdserverpb_TxnRequest()
        txn.success = [.with { $0.requestRange = range }]
        var get = Spine_V1_GetRequest()
        (get.key, get.revision, get.serializable) = (range.key, range.revision, range.serializable)
        let general: Etcdserverpb_TxnResponse
        do {
            general = try await ScanTests.answer(to: txn, MethodPath.KV.txn, client)
        } catch let expected as RPCClientError {
            let requests: [String: any Message] = [
                MethodPath.KV.range: range, MethodPath.Records.get: get,
            ]
            for (path, request) in requests {
                let found = await #expect(throws: RPCClientError.self) {
                    try await client.unary(
                        path, ByteBuffer(bytes: request.serializedBytes() as Bytes))
                }
                // The records API has etcd's status codes, but its own messages.
                let whole: String = "\(expected)"
                let start: String =
                    path == MethodPath.KV.range ? whole : String(whole.prefix { $0 != " " })
                #expect(found.map { "\($0)" }?.hasPrefix(start) == true, "\(path)")
            }
            return "refused"
        }
        var expected: Etcdserverpb_RangeResponse = try #require(general.responses.first)
            .responseRange
        expected.header = general.header
        let found: Etcdserverpb_RangeResponse = try await ScanTests.answer(
            to: range, MethodPath.KV.range, client)
        #expect(found == expected, "\(range)")
        guard let stored = expected.kvs.first else { return "none" }
        let own: Spine_V1_GetResponse = try await ScanTests.answer(
            to: get, MethodPath.Records.get, client)
        #expect(own.record.modRevision == stored.modRevision)
        #expect(range.keysOnly || own.record.value == stored.value)
        return "found"
    }

    @Test func aFollowerReadsOnTheLoop() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            for (number, name) in ["n1", "n2", "n3"].enumerated() {
                let node: Node = try #require(cluster.running[name]?.node)
                let put = PutRequest(key: [1], value: [UInt8(number)])
                _ = try await node.proposer.submit(.operation(.put(put)), to: .default).get()
                let found = try await Self.read([1], .linearizable, from: node)
                #expect(found.value == put.value && found.wasOnLoop)
            }
        }
    }

    @Test func aReaderIsKeptNoLongerThanItsLoopRuns() async throws {
        let store = try RecordStore(
            engine: MemoryEngine(), group: KeyspaceID.default.group, keyspace: .default)
        let (kept, loops) = (KeptReaders(), MultiThreadedEventLoopGroup(numberOfThreads: 1))
        let reader: RecordReader = try store.makeQuickReader()
        // The timer cannot fire while its loop runs this.
        let loop: any EventLoop = loops.next()
        let wasKept: Bool = try await loop.submit { () -> Bool in
            kept.keep(reader, on: loop)
            return kept.reader(of: store) != nil
        }.get()
        try await loops.shutdownGracefully()
        #expect(wasKept && kept.reader(of: store) == nil)
    }

    @Test func aMovedReadStaysInTheBacklog() {
        var backlog = Backlog()
        backlog.add()
        backlog.addContinuation()
        backlog.remove(answeredAt: 1)
        #expect(backlog.waiting == 1)
        backlog.remove(answeredAt: 2)
        #expect(backlog.waiting == 0)
    }
}
