import NIOCore
import PeerProtocol
import Primitives
import WireProtocol

/// Frames of a peer that says little: an answer, or why it hangs up.
struct PeerFrameReader {
    private var buffer = ByteBuffer()
    private let bodyBytesMax: Int

    init(bodyBytesMax: Int) { self.bodyBytesMax = bodyBytesMax }

    /// - Returns: nil until a whole frame is here.
    mutating func read(_ bytes: ByteBuffer) throws(DecodingFailure) -> PeerFrame? {
        var bytes = bytes
        buffer.writeBuffer(&bytes)
        let at = buffer.readerIndex
        guard let length: UInt32 = buffer.getInteger(at: at, endianness: .little),
            let checksum: UInt32 = buffer.getInteger(at: at + 4, endianness: .little)
        else { return nil }
        guard length <= bodyBytesMax else { throw .invalid(field: "length", offset: 0) }
        let end = PeerFrame.headerBytes + Int(length)
        guard let frame = buffer.getBytes(at: at, length: end) else { return nil }
        guard CRC32C.checksum(frame[8...]) == checksum else {
            throw .invalid(field: "checksum", offset: 4)
        }
        buffer.moveReaderIndex(forwardBy: end)
        return try PeerFrame(kind: frame[8], body: frame[PeerFrame.headerBytes...])
    }
}
