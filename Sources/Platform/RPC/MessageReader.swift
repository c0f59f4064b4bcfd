import NIOCore

/// Cuts a stream of DATA into length-prefixed messages (gRPC over HTTP/2, "Length-Prefixed-Message"):
/// one byte that says whether the message is compressed, four bytes of length, the message. Frames
/// and messages need not line up.
struct MessageReader {
    enum Step {
        case message(ByteBuffer)
        /// Only if `acceptsCompressed`.
        case compressedMessage(ByteBuffer)
        /// More bytes are needed.
        case incomplete
        /// The message says it has this many bytes, which is above the limit.
        case tooLarge(bytes: Int)
        /// The message is compressed although that is not accepted, or its first byte is invalid.
        case compressed
    }

    private var buffer: ByteBuffer?
    let bytesMax: Int
    var acceptsCompressed = false

    static let prefixBytes = 5

    init(bytesMax: Int) {
        self.bytesMax = bytesMax
    }

    /// Bytes that `next` has not returned yet.
    var bufferedBytes: Int { buffer?.readableBytes ?? 0 }
    /// The memory that holds them: at most about twice as much once `next` has returned `incomplete`.
    var storageBytes: Int { buffer?.storageCapacity ?? 0 }

    /// The length that the next message's prefix declares; nil until the prefix has come.
    var declaredBytes: Int? {
        buffer.flatMap { $0.getInteger(at: $0.readerIndex + 1, as: UInt32.self) }.map(Int.init)
    }

    mutating func append(_ bytes: ByteBuffer) {
        guard bytes.readableBytes > 0 else { return }
        if buffer == nil {
            buffer = bytes
        } else {
            // Grows by doubling with what has come, never by what the prefix promises.
            buffer!.writeImmutableBuffer(bytes)
        }
    }

    /// Forgets what has come: the call has failed.
    mutating func drop() {
        buffer = nil
    }

    /// Releases the memory of consumed bytes.
    mutating func compact() {
        buffer = buffer?.compacted()
    }

    mutating func next() -> Step {
        let step = take()
        if case .incomplete = step { compact() }
        return step
    }

    private mutating func take() -> Step {
        guard let available = buffer else { return .incomplete }
        let start = available.readerIndex
        guard let flag = available.getInteger(at: start, as: UInt8.self) else { return .incomplete }
        guard flag == 0 || (flag == 1 && acceptsCompressed) else { return .compressed }
        guard let length = available.getInteger(at: start + 1, as: UInt32.self) else {
            return .incomplete
        }
        let count = Int(length)
        guard count <= bytesMax else { return .tooLarge(bytes: count) }
        let framed = Self.prefixBytes + count
        guard available.readableBytes >= framed else { return .incomplete }
        let message = available.getSlice(at: start + Self.prefixBytes, length: count)!
        if available.readableBytes == framed {
            buffer = nil
        } else {
            buffer!.moveReaderIndex(forwardBy: framed)
        }
        return flag == 0 ? .message(message) : .compressedMessage(message)
    }
}
