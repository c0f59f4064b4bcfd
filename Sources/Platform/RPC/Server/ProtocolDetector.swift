import NIOCore

/// Looks at the first bytes of a connection: the preface of HTTP/2 with prior knowledge
/// (RFC 9113 §3.4), or anything else, which is left to HTTP/1.1 to judge. Takes itself out of the
/// pipeline then.
final class ProtocolDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    enum Detected { case http2, http1 }

    private static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    private let configure: (any Channel, Detected) throws -> Void
    private let failed: (any Error) -> Void
    private let closesAtStop: Bool
    private var first: ByteBuffer?
    private var isDone = false

    /// - Parameters:
    ///   - closesAtStop: a stopping server does not wait for the first bytes.
    ///   - failed: what went wrong before the connection had said what it speaks: with TLS,
    ///     why there is none.
    init(
        closesAtStop: Bool = false,
        configure: @escaping (any Channel, Detected) throws -> Void,
        failed: @escaping (any Error) -> Void
    ) {
        self.configure = configure
        self.failed = failed
        self.closesAtStop = closesAtStop
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        let isOver: Bool =
            closesAtStop && event is ChannelShouldQuiesceEvent
            || event as? ChannelEvent == .inputClosed
        if isOver, !isDone { return context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if isDone { return context.fireErrorCaught(error) }
        failed(error)
        context.close(promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isDone else { return context.fireChannelRead(data) }
        let bytes = unwrapInboundIn(data)
        if first == nil {
            first = bytes
        } else {
            first!.writeImmutableBuffer(bytes)
        }
        guard let first, let detected = Self.detect(first) else { return }
        isDone = true
        self.first = nil
        do {
            try configure(context.channel, detected)
        } catch {
            // The channel is being torn down while it was set up.
            return context.close(promise: nil)
        }
        context.fireChannelRead(wrapInboundOut(first))
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    /// Nil while the bytes are a proper beginning of the preface.
    static func detect(_ bytes: ByteBuffer) -> Detected? {
        let compared = min(bytes.readableBytes, preface.count)
        guard bytes.readableBytesView.prefix(compared).elementsEqual(preface.prefix(compared))
        else {
            return .http1
        }
        return compared == preface.count ? .http2 : nil
    }
}
