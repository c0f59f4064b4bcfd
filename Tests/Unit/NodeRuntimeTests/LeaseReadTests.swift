import Dispatch
import Logging
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Synchronization
import Testing
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime

@Suite(.serialized) struct LeaseReadTests {
    /// Scans of other clients may keep every reading thread for seconds. A lease that its client
    /// keeps alive is none of theirs.
    @Test func scansDoNotKeepALeaseFromBeingKeptAlive() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            // Longer than the other tests can keep this one from its next step.
            let seconds: Int64 = 36_000
            let lease = LeaseID(7)
            _ = try await node.proposer.submit(
                .lease(.grant(lease, seconds: seconds)), to: .default
            ).get()
            let busy = keepReadingThreads(of: node)
            // The read threads stay blocked until the response has arrived.
            let answer = await withCheckedContinuation { continuation in
                node.leases.ask(.keepAlive, lease, in: .default) {
                    continuation.resume(returning: $0)
                }
            }
            for _ in 0..<node.configuration.pools.read { busy.signal() }
            #expect(try answer.get() == .renewed(seconds: seconds))
        }
    }

    /// Of an answer that is read slowly more may wait than streams are to add to.
    @Test func aLongAnswerDoesNotKeepALeaseFromBeingKeptAlive() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let seconds: Int64 = 36_000
            _ = try await node.proposer.submit(
                .lease(.grant(LeaseID(7), seconds: seconds)), to: .default
            ).get()
            var settings = RPCServerSettings()
            settings.connectionOutboundBytesHigh = 1 << 20
            // However long this machine takes, the client has not stopped reading.
            settings.outboundPauseMax = .seconds(3_600)
            var methods = EtcdService(store: NodeStore(node)).methods
            methods["/t.T/Long"] = .serverStreaming { _, _, writer in
                for _ in 0..<80 { writer.write(ByteBuffer(repeating: 1, count: 100_000)) }
            }
            let server = RPCServer(
                settings: settings, methods: methods, group: MultiThreadedEventLoopGroup.singleton,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            let client = server.makeLocalClient()
            let unread = client.serverStreaming("/t.T/Long", ByteBuffer())
            let request = Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = 7 }
            let bytes: [UInt8] = try request.serializedBytes()
            let (answers, continuation) = AsyncStream.makeStream(of: ByteBuffer.self)
            let keepAlives = KeepAlives(ByteBuffer(bytes: bytes), count: 3, continuation)
            client.duplex(MethodPath.Lease.keepAlive, handler: keepAlives).start()
            var times: [Int64] = []
            for await answer in answers.prefix(3) {
                times.append(
                    try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: Array(buffer: answer))
                        .ttl)
            }
            #expect(times == [seconds, seconds, seconds])
            withExtendedLifetime(unread) {}
            await client.close()
            await server.stop(within: .seconds(1))
        }
    }

    /// The same request, as often as asked, without waiting for answers.
    private final class KeepAlives: RPCDuplexHandler {
        private let request: ByteBuffer
        private let left: Mutex<Int>
        private let answers: AsyncStream<ByteBuffer>.Continuation

        init(
            _ request: ByteBuffer, count: Int, _ answers: AsyncStream<ByteBuffer>.Continuation
        ) {
            self.request = request
            left = Mutex(count)
            self.answers = answers
        }

        func nextMessage() -> ByteBuffer? {
            left.withLock { left in
                left -= 1
                return left >= 0 ? request : nil
            }
        }
        func received(message: ByteBuffer) { answers.yield(message) }
        func ended(_ error: RPCClientError?) { answers.finish() }
    }

    /// Until the semaphore is signalled once for each.
    private func keepReadingThreads(of node: Node) -> DispatchSemaphore {
        let busy = DispatchSemaphore(value: 0)
        for _ in 0..<node.configuration.pools.read {
            node.reads.read(.default, linearizable: false) {
                (_: Result<RecordReader, NodeError>) -> Void in busy.wait()
            }
        }
        return busy
    }
}
