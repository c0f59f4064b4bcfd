import Diagnosis
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import RPC
import SpineClient
import TransportSecurity

/// GET requests to a member's client port, each on its own connection. It sends no password or
/// token, and follows no redirect.
struct HTTPProbe: Sendable {
    static let responseBytesMax = 16 << 20

    private let socketPath: String?
    private let host: String
    private let port: Int
    private let security: ClientSecurity?

    init(endpoint: String, security files: SpineClient.Security?) throws {
        let address = try SpineClient.address(of: endpoint)
        socketPath = address.port == 0 ? address.host : nil
        (host, port) = address.port == 0 ? ("localhost", 80) : (address.host, address.port)
        guard address.isSecure ?? (files != nil) else {
            security = nil
            return
        }
        security = try ClientSecurity(
            authorities: files?.authorities,
            certificate: files?.certificate.map {
                CertificateFiles(certificate: $0, key: files?.key ?? "")
            }, protocols: ["http/1.1"],
            logger: Logger(label: "spinectl") { _ in SwiftLogNoOpLogHandler() })
    }

    /// The body of a response with status 200.
    func text(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<String> {
        await get(path, until: deadline).flatMap {
            $0.status == 200 ? .success($0.body) : .failure(Unavailable("HTTP status \($0.status)"))
        }
    }

    func get(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<
        (status: UInt, body: String)
    > {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let timeout = max(deadline - .now, .milliseconds(1))
        let response = loop.makePromise(of: NIOHTTPClientResponseFull.self)
        let timer = loop.scheduleTask(in: TimeAmount(timeout)) {
            response.fail(Unavailable("no response in time"))
        }
        let connected =
            socketPath.map {
                bootstrap(on: loop, timeout: timeout).connect(unixDomainSocketPath: $0)
            }
            ?? HostLookup(host: host, port: port, timeout: timeout, on: loop).connect {
                bootstrap(on: loop, timeout: timeout)
            }
        connected.cascadeFailure(to: response)
        connected.whenSuccess { channel in
            response.futureResult.whenComplete { _ in channel.close(promise: nil) }
            do {
                try channel.pipeline.syncOperations.addHandler(Receiver(response))
            } catch { response.fail(error) }
            let authority = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
            let head = HTTPRequestHead(
                version: .http1_1, method: .GET, uri: path, headers: ["host": authority])
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil)).cascadeFailure(to: response)
        }
        defer { timer.cancel() }
        do {
            let full = try await response.futureResult.get()
            return .success((full.head.status.code, full.body.map { String(buffer: $0) } ?? ""))
        } catch {
            return .failure(Unavailable(describing: error))
        }
    }

    private func bootstrap(on loop: any EventLoop, timeout: Duration) -> ClientBootstrap {
        ClientBootstrap(group: loop).connectTimeout(TimeAmount(timeout)).channelInitializer {
            channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                if let security { try pipeline.addHandler(security.makeHandler(host: host)) }
                try pipeline.addHTTPClientHandlers()
                try pipeline.addHandler(
                    NIOHTTPClientResponseAggregator(maxContentLength: Self.responseBytesMax))
            }
        }
    }
}

/// Completes the promise with the first response or failure.
private final class Receiver: ChannelInboundHandler, Sendable {
    typealias InboundIn = NIOHTTPClientResponseFull
    private let response: EventLoopPromise<NIOHTTPClientResponseFull>

    init(_ response: EventLoopPromise<NIOHTTPClientResponseFull>) { self.response = response }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        response.succeed(unwrapInboundIn(data))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { response.fail(error) }

    func channelInactive(context: ChannelHandlerContext) {
        response.fail(Unavailable("the server closed the connection"))
    }
}

extension Unavailable {
    init(describing error: any Error) {
        switch error {
        case let error as Unavailable: self = error
        case let error as SpineError: self.init(error.advice ?? error.message)
        default: self.init(HandshakeFailure.describe(error) ?? ErrorText.describe(error))
        }
    }
}
