import NIOCore

/// The first nine bytes of a frame (RFC 9113 §4.1).
struct FrameHeader {
    static let byteCount = 9

    /// Types by number; a server ignores all others (§4.1).
    enum Kind: UInt8 {
        case data = 0
        case headers = 1
        case priority = 2
        case reset = 3
        case settings = 4
        case pushPromise = 5
        case ping = 6
        case goAway = 7
        case windowUpdate = 8
        case continuation = 9
    }

    struct Flags: OptionSet {
        let rawValue: UInt8
        /// Of SETTINGS and PING.
        static let acknowledges = Flags(rawValue: 0x1)
        /// Of DATA and HEADERS.
        static let endStream = Flags(rawValue: 0x1)
        static let endHeaders = Flags(rawValue: 0x4)
        static let padded = Flags(rawValue: 0x8)
        static let priority = Flags(rawValue: 0x20)
    }

    /// Of the payload, in bytes.
    var length: Int
    var kind: UInt8
    var flags: Flags
    /// 0: the connection.
    var streamID: UInt32

    /// Nil while fewer than nine bytes are there.
    init?(_ bytes: ByteBuffer) {
        guard bytes.readableBytes >= Self.byteCount else { return nil }
        let (both, last): (UInt64, UInt8) = bytes.withUnsafeReadableBytes {
            (UInt64(bigEndian: $0.loadUnaligned(as: UInt64.self)), $0[8])
        }
        let (first, rest) = (UInt32(both >> 32), UInt32(truncatingIfNeeded: both))
        length = Int(first >> 8)
        kind = UInt8(truncatingIfNeeded: first)
        flags = Flags(rawValue: UInt8(truncatingIfNeeded: rest >> 24))
        // The highest bit is reserved, and ignored.
        streamID = (rest << 8 | UInt32(last)) & 0x7FFF_FFFF
    }
}

extension ByteBuffer {
    /// Writes the nine bytes that open a frame.
    mutating func writeFrameHeader(
        _ kind: FrameHeader.Kind, _ flags: FrameHeader.Flags = [], on streamID: UInt32, length: Int
    ) {
        writeFrame(kind, flags, on: streamID, length: length, filling: 0) { _ in }
    }

    /// Writes a frame's header and the first bytes of its payload in one step, since each step checks the buffer.
    ///
    /// - Parameter fill: receives exactly `count` bytes, and must set all of them.
    @inline(__always)
    mutating func writeFrame(
        _ kind: FrameHeader.Kind, _ flags: FrameHeader.Flags, on streamID: UInt32, length: Int,
        filling count: Int, _ fill: (UnsafeMutableRawBufferPointer) -> Void
    ) {
        let total: Int = FrameHeader.byteCount + count
        writeWithUnsafeMutableBytes(minimumWritableBytes: total) { memory in
            let first = UInt32(truncatingIfNeeded: length) << 8 | UInt32(kind.rawValue)
            memory.storeBytes(of: first.bigEndian, as: UInt32.self)
            memory[4] = flags.rawValue
            memory.storeBytes(of: streamID.bigEndian, toByteOffset: 5, as: UInt32.self)
            fill(UnsafeMutableRawBufferPointer(rebasing: memory[FrameHeader.byteCount..<total]))
            return total
        }
    }

    /// Takes the padding off a payload (RFC 9113 §6.1). False: there is more of it than payload.
    mutating func removePadding() -> Bool {
        guard let count = readInteger(as: UInt8.self), Int(count) <= readableBytes else {
            return false
        }
        moveWriterIndex(to: writerIndex - Int(count))
        return true
    }
}
