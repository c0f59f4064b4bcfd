import NIOCore
import RPC
import WireProtocol

/// A stream that was ended as it was opened.
package final class RefusedStream: RPCStreamHandler {
    package init(_ error: EtcdError, _ writer: RPCStreamWriter) { writer.finish(RPCStatus(error)) }
    package func received(message: ByteBuffer) {}
    package func receivedHalfClose() {}
    package func cancelled() {}
}
