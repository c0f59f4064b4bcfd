import DequeModule
import Dispatch
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import TransportSecurity

/// A blocking HTTP/1.1 connection for one dedicated thread. It reads from the socket only when the
/// caller asks for more, so a slow disk slows the download.
final class HTTPConnection {
    private let channel: any Channel
    private let inbox: Inbox
    private let timeout: Double

    /// - Parameter timeout: seconds to connect, and to wait for each part of a response.
    init(host: String, port: Int, security: ClientSecurity?, timeout: Double) throws {
        let inbox = Inbox()
        self.inbox = inbox
        self.timeout = timeout
        channel = try ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(.milliseconds(Int64(min(timeout, 5) * 1000)))
            .channelOption(.autoRead, value: false)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let security { try pipeline.addHandler(security.makeHandler(host: host)) }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(inbox)
                }
            }
            .connect(host: host, port: port).wait()
    }

    deinit { channel.close(promise: nil) }

    /// Does not wait for the write: a server may respond before it has read the body.
    func send(_ head: HTTPRequestHead, body: [UInt8]) {
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        if !body.isEmpty {
            channel.write(
                HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
        }
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    /// - Parameter isSlow: called now and then while nothing arrives.
    func receive(isSlow: () -> Void) throws -> HTTPClientResponsePart {
        let deadline = DispatchTime.now() + timeout
        while true {
            if let part = inbox.parts.withLock({ $0.popFirst() }) { return try part.get() }
            channel.read()
            while inbox.changed.wait(timeout: min(deadline, .now() + Outage.noticeIntervalSeconds))
                == .timedOut
            {
                guard .now() < deadline else {
                    throw ToolError("no response within \(timeout) seconds")
                }
                isSlow()
            }
        }
    }
}

private final class Inbox: ChannelInboundHandler, Sendable {
    typealias InboundIn = HTTPClientResponsePart

    let parts = Mutex<Deque<Result<HTTPClientResponsePart, any Error>>>([])
    let changed = DispatchSemaphore(value: 0)

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        add(.success(unwrapInboundIn(data)))
    }

    /// A read may end within a response head, in which case the caller has to ask for another.
    func channelReadComplete(context: ChannelHandlerContext) { changed.signal() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { add(.failure(error)) }

    func channelInactive(context: ChannelHandlerContext) {
        add(.failure(ToolError("the server closed the connection")))
    }

    private func add(_ part: Result<HTTPClientResponsePart, any Error>) {
        parts.withLock { $0.append(part) }
        changed.signal()
    }
}
