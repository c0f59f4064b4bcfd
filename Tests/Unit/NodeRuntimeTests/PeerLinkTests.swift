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

        try await loop.submit {
            DedicatedThread(name: "sender") { _ = link.send(.integrity([1])) }.join()
            _ = link.send(.integrity([2]))
        }.get()
        let expected = [PeerFrame.hello(hello), .integrity([1]), .integrity([2])]
            .flatMap { $0.encoded() }
        for _ in 0..<10_000 where heard.bytes.withLock({ $0.count }) < expected.count {
            try await Task.sleep(for: .milliseconds(1))
        }
        let bytes = heard.bytes.withLock { $0 }
        #expect(bytes == expected)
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
