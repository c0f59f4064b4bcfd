import Logging
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import Synchronization
import Testing
import Threading
import WireProtocol

@testable import NodeRuntime

@Suite struct PeerLinkTests {
    /// A turn on the link's own event loop may follow one on another thread, whose frames have yet to reach the
    /// loop. Appends that overtake each other are refused, and sent again.
    @Test func framesStayInTheOrderInWhichTheyWereSent() async throws {
        try await withLink { link, loop in
            try await loop.submit {
                DedicatedThread(name: "sender") { _ = link.send(.integrity([1])) }.join()
                _ = link.send(.integrity([2]))
            }.get()
            return [.integrity([1]), .integrity([2])]
        }
    }

    @Test func noBytesWaitOnceAllFramesAreWritten() async throws {
        try await withLink { link, _ in
            let sizes: [Int] = [1, 20_000, 20_000, 1, 100_000, 1]
            let frames: [PeerFrame] = sizes.map { .integrity(Bytes(repeating: 7, count: $0)) }
            for frame in frames { #expect(link.enqueue(frame)) }
            #expect(link.bytesWaiting == frames.flatMap { $0.encoded() }.count)
            PeerLink.flush([link])
            for frame in frames { #expect(link.send(frame)) }
            return frames + frames
        }
    }

    /// The handshake of a stopped peer never ends, and TLS holds all writes until then.
    @Test func smallFramesCountWhileTheirWritesDoNotComplete() {
        var state = PeerLink.State()
        let frame = Bytes(repeating: 0, count: 100)
        var (tracked, promises) = (0, 0)
        for sent in 1...1_000 {
            state.append(frame)
            let bytes = state.takeQueued().trackedBytes
            tracked += bytes
            if bytes > 0 { promises += 1 }
            #expect(state.pendingBytes == tracked)
            #expect(100 * sent - tracked <= PeerLink.untrackedBytesMax)
        }
        #expect(promises == 3)
    }

    @Test func laterFramesLeaveTakenOnesUnchanged() {
        var state = PeerLink.State()
        state.append([1, 2])
        state.append([3])
        let first: ByteBuffer = state.takeQueued().frames
        state.append([4])
        let second: ByteBuffer = state.takeQueued().frames
        #expect(Bytes(first.readableBytesView) == [1, 2, 3])
        #expect(Bytes(second.readableBytesView) == [4])
        state.append(Bytes(repeating: 5, count: PeerLink.keptBytesMax + 1))
        _ = state.takeQueued()
        #expect(state.queued.capacity == 0)
    }

    @Test func acknowledgementsAreDelayedOnceInEachBurst() {
        var acknowledgements = DelayedAcknowledgements()
        let milliseconds: [UInt64] = [1_000, 1_100, 1_101, 1_102, 1_120, 1_200, 1_201]
        let cleared = milliseconds.filter { acknowledgements.receivedBatch(at: $0 * 1_000_000) }
        #expect(cleared == [1_101, 1_201])
    }

    /// - Parameter body: returns the frames that must arrive after the hello.
    private func withLink(_ body: (PeerLink, any EventLoop) async throws -> [PeerFrame])
        async throws
    {
        let loops = MultiThreadedEventLoopGroup.singleton
        let heard = Heard()
        let listener = try await ServerBootstrap(group: loops)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Listener(heard))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(listener.localAddress?.port)
        let hello = PeerHello(
            cluster: ClusterID(1), from: NodeID(1), to: NodeID(2), fromDirectory: 3,
            toDirectory: 0, promise: 0)
        let loop = loops.next()
        let link = PeerLink(
            peer: PeerTransport.Peer(
                id: NodeID(2), addresses: [HostPort(host: "127.0.0.1", port: port)]),
            hello: { hello }, told: { _ in }, security: nil, loop: loop,
            logger: Logger(label: "link") { _ in SwiftLogNoOpLogHandler() },
            metrics: NodeMetrics(), silence: .seconds(10))
        link.connect()
        for _ in 0..<10_000 where !link.isConnected {
            try await Task.sleep(for: .milliseconds(1))
        }

        let frames: [PeerFrame] = try await body(link, loop)
        let expected = ([PeerFrame.hello(hello)] + frames).flatMap { $0.encoded() }
        for _ in 0..<10_000 where heard.bytes.withLock({ $0.count }) < expected.count {
            try await Task.sleep(for: .milliseconds(1))
        }
        let bytes = heard.bytes.withLock { $0 }
        #expect(bytes == expected)
        let waiting: Int = try await loop.submit { link.bytesWaiting }.get()
        #expect(waiting == 0)
        link.close()
        try await listener.close().get()
    }
}

private final class Heard: Sendable {
    let bytes = Mutex<Bytes>([])
}

private final class Listener: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let heard: Heard

    init(_ heard: Heard) { self.heard = heard }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let incoming = unwrapInboundIn(data)
        heard.bytes.withLock { $0 += incoming.readableBytesView }
    }
}
