import Logging
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import RPC
import TransportSecurity
import WireProtocol

/// Asks a member, at its peer port, who belongs to the cluster: without a hello, since whoever asks may
/// not know yet who it is itself.
enum RosterQuery {
    /// A roster of 64 members with long addresses and many removed ids takes a few kilobytes.
    private static let bodyBytesMax = 1 << 20
    private static let patience: TimeAmount = .seconds(2)
    private static let lookupTimeout: Duration = .seconds(30)
    /// How long the other members may still respond after the first one has.
    private static let gracePeriod: Duration = .seconds(5)

    /// Asks all addresses concurrently, so that one slow name does not delay the others.
    ///
    /// - Parameter security: for addresses that ask for TLS; without it they are skipped.
    /// - Returns: the responses, in the order of the addresses.
    static func ask(
        _ addresses: [HostPort], security: ClientSecurity?, on group: any EventLoopGroup,
        logger: Logger
    ) async -> [ClusterRoster] {
        await withTaskGroup(of: (index: Int, roster: ClusterRoster?)?.self) { tasks in
            for (index, address) in addresses.enumerated() {
                tasks.addTask {
                    let roster = await ask(
                        at: address, security: security, on: group, logger: logger)
                    return (index, roster)
                }
            }
            var rosters = [ClusterRoster?](repeating: nil, count: addresses.count)
            for _ in addresses {
                guard let finished = await tasks.next(), let response = finished else { break }
                if response.roster != nil, rosters.allSatisfy({ $0 == nil }) {
                    tasks.addTask {
                        try? await Task.sleep(for: gracePeriod)
                        return nil
                    }
                }
                rosters[response.index] = response.roster
            }
            tasks.cancelAll()
            return rosters.compactMap(\.self)
        }
    }

    /// - Returns: nil when no member responds there.
    private static func ask(
        at address: HostPort, security: ClientSecurity?, on group: any EventLoopGroup,
        logger: Logger
    ) async -> ClusterRoster? {
        if address.isSecure && security == nil { return nil }
        let loop = group.next()
        let answer = loop.makePromise(of: ClusterRoster?.self)
        let lookup = HostLookup(
            host: address.host, port: address.port, timeout: lookupTimeout, on: loop)
        lookup.connect {
            ClientBootstrap(group: loop)
                .connectTimeout(patience)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        if address.isSecure, let security {
                            try channel.pipeline.syncOperations.addHandler(
                                security.makeHandler(
                                    host: address.host,
                                    expecting: MemberBinding.expectation(for: [address])))
                        }
                        try channel.pipeline.syncOperations.addHandler(
                            RosterQueryHandler(
                                answer: answer, bodyBytesMax: bodyBytesMax, address: address,
                                logger: logger))
                    }
                }
        }
        .whenComplete { result in
            switch result {
            case .failure: answer.succeed(nil)
            case .success(let channel):
                let question = PeerFrame.membership(.rosterWanted).encoded()
                channel.writeAndFlush(ByteBuffer(bytes: question), promise: nil)
                channel.eventLoop.scheduleTask(in: patience) { channel.close(promise: nil) }
            }
        }
        return await withTaskCancellationHandler {
            try? await answer.futureResult.get()
        } onCancel: {
            lookup.cancel()
        }
    }
}

private final class RosterQueryHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var reader: PeerFrameReader
    private let answer: EventLoopPromise<ClusterRoster?>
    private let address: HostPort
    private let logger: Logger

    init(
        answer: EventLoopPromise<ClusterRoster?>, bodyBytesMax: Int, address: HostPort,
        logger: Logger
    ) {
        self.address = address
        self.logger = logger
        self.answer = answer
        reader = PeerFrameReader(bodyBytesMax: bodyBytesMax)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        do throws(DecodingFailure) {
            guard let frame = try reader.read(unwrapInboundIn(data)) else { return }
            if case .membership(.roster(let roster)) = frame { answer.succeed(roster) }
        } catch {}
        context.close(promise: nil)
    }

    /// A second answer to the promise is ignored.
    func channelInactive(context: ChannelHandlerContext) { answer.succeed(nil) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let reason = HandshakeFailure.describe(error) {
            logger.warning("cannot connect to peer: \(reason)", metadata: ["address": "\(address)"])
        }
        context.close(promise: nil)
    }
}
