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
