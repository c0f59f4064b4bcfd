import RPC
import Gzip
import NIOCore

/// Puts bytes into a response, in the content coding that the request accepts.
struct BodyEncoder {
    /// gzip's own overhead cancels the gain on a smaller body.
    private static let compressedBytesMin = 256

    let acceptsGzip: Bool
    let isHead: Bool

    init(_ head: RequestHead) {
        isHead = head.methodName == "HEAD"
        let codings = HeaderElement.list(head.fields[.acceptEncoding])
        let gzip =
            codings.first { $0.name == "gzip" || $0.name == "x-gzip" }
            ?? codings.first { $0.name == "*" }
        acceptsGzip = (gzip?.quality ?? 0) > 0
    }

    func response(_ status: Int, _ headers: consuming MessageHeaders, _ bytes: [UInt8])
        -> ServerResponse
    {
        var bytes = bytes
        if acceptsGzip, bytes.count >= Self.compressedBytesMin {
            bytes = Gzip.compress(bytes)
            headers[.contentEncoding] = "gzip"
        }
        headers[.contentLength] = String(bytes.count)
        let body: ByteBuffer =
            isHead ? ByteBuffer() : bytes.withUnsafeBytes(ByteBuffer.init(bytes:))
        return ServerResponse(status: status, headers: headers, body: .bytes(body))
    }
}
