import NIOCore
import NIOPosix
import Primitives
import RecordModel
import RecordStore
import RocksDBEngine
import StorageEngine
import StoreAPI
import Testing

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
