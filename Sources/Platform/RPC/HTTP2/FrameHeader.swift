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
        let start = bytes.readerIndex
        guard let first = bytes.getInteger(at: start, as: UInt32.self),
            let rest = bytes.getInteger(at: start + 4, as: UInt32.self),
            let last = bytes.getInteger(at: start + 8, as: UInt8.self)
        else { return nil }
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
        writeMultipleIntegers(
            UInt32(truncatingIfNeeded: length) << 8 | UInt32(kind.rawValue), flags.rawValue,
            streamID)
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
