import NIOCore

/// Writes some bytes before everything else on a connection, such as the hello that a peer port expects.
final class Preamble: ChannelOutboundHandler {
    typealias OutboundIn = NIOAny
    typealias OutboundOut = ByteBuffer

    private var bytes: [UInt8]?

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if let bytes = bytes.take() {
            context.write(wrapOutboundOut(ByteBuffer(bytes: bytes)), promise: nil)
        }
        context.write(data, promise: promise)
    }
}
