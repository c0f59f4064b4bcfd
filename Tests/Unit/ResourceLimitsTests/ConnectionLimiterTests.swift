import Logging
import NIOCore
import NIOEmbedded
import ResourceLimits
import Testing

@Suite struct ConnectionLimiterTests {
    private struct Listener {
        let loop = EmbeddedEventLoop()
        let limiter: ConnectionLimiter

        init(_ limit: Int, establishedMax: Int? = nil) {
            limiter = ConnectionLimiter(
                name: "test", connectionsMax: limit, establishedMax: establishedMax,
                logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }))
        }

        func connect(speaks: Bool = false, completes: Bool = false) throws -> EmbeddedChannel {
            let channel = EmbeddedChannel(loop: loop)
            try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
            try limiter.admit(channel)
            if speaks || completes { try channel.writeInbound(ByteBuffer(string: "x")) }
            if completes { ConnectionLimiter.handshakeCompleted(on: channel) }
            loop.run()
            return channel
        }
    }

    @Test(arguments: [false, true])
    func aFloodDoesNotDisplaceOtherKindsOfConnections(floodSpeaks: Bool) throws {
        let listener = Listener(5)
        let established = try listener.connect(completes: true)
        let other = try listener.connect(speaks: !floodSpeaks)
        let flood = try (0..<20).map { _ in try listener.connect(speaks: floodSpeaks) }
        #expect(established.isActive && other.isActive)
        #expect(flood.indices.filter { flood[$0].isActive } == [17, 18, 19])
        listener.loop.advanceTime(by: .seconds(10))
        #expect(established.isActive && !other.isActive)
        #expect(listener.limiter.statistics.closed == [.replaced: 17, .handshakeTimeout: 4])
    }

    @Test func aConnectionIsRefusedWhileAllAreEstablished() throws {
        let listener = Listener(1)
        let first = try listener.connect(completes: true)
        #expect(try !listener.connect().isActive)
        try first.close().wait()
        listener.loop.run()
        #expect(try listener.connect(completes: true).isActive)
    }

    @Test func theIdlestEstablishedConnectionIsClosedAboveTheirLimit() throws {
        let listener = Listener(3, establishedMax: 2)
        let busy = try listener.connect(completes: true)
        let idle = try listener.connect(completes: true)
        try busy.writeInbound(ByteBuffer(string: "x"))
        let new = try listener.connect(completes: true)
        #expect(busy.isActive && !idle.isActive && new.isActive)
    }
}
