import NIOCore

/// Decompresses one request message. Called on any thread.
///
/// It must call `mayGrow` with the size of its output as that grows, the final size included, and
/// throw when the result is false. The descriptions of its errors are sent to the client.
package typealias RPCDecompressor =
    @Sendable (_ message: ByteBuffer, _ mayGrow: (Int) -> Bool) throws -> ByteBuffer
