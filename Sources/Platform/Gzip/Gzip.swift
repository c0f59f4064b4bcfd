import CZlib
import NIOCore

/// Decompression of gzip data (RFC 1952) with the system's zlib.
package enum Gzip {
    package enum Failure: Error, Equatable, CustomStringConvertible {
        /// `mayGrow` returned false.
        case stopped
        case truncated
        /// With zlib's reason.
        case invalid(String)

        package var description: String {
            switch self {
            case .stopped: "the output exceeds its limit"
            case .truncated: "unexpected end of gzip data"
            case .invalid(let reason): "invalid gzip data: \(reason)"
            }
        }
    }

    /// Output bytes between two calls of `mayGrow`.
    private static let stepBytes = 512...(64 << 10)
    /// The largest window, plus 16: accept only the gzip wrapper (`inflateInit2` in zlib.h).
    private static let gzipWindowBits = MAX_WBITS + 16

    /// Decompresses one or more concatenated gzip members and checks their checksums.
    ///
    /// - Parameters:
    ///   - input: less than 4 GiB.
    ///   - mayGrow: called with the size of the output so far, at least once for each 64 KiB and
    ///     for the final size. Returning false stops decompression.
    package static func decompress(
        _ input: ByteBuffer, mayGrow: (Int) -> Bool
    ) throws(Failure) -> ByteBuffer {
        // zlib keeps the address of the stream, so it must not move.
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        stream.initialize(to: z_stream())
        defer { stream.deallocate() }
        let code = inflateInit2_(
            stream, gzipWindowBits, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        guard code == Z_OK else { throw .invalid(String(cString: zError(code))) }
        defer { inflateEnd(stream) }
        var output = ByteBuffer()
        let failure = input.withUnsafeReadableBytes { bytes in
            stream.pointee.next_in = UnsafeMutablePointer(
                mutating: bytes.baseAddress?.assumingMemoryBound(to: Bytef.self))
            stream.pointee.avail_in = uInt(bytes.count)
            return inflateAll(stream, into: &output, mayGrow: mayGrow)
        }
        if let failure { throw failure }
        return output
    }

    private static func inflateAll(
        _ stream: UnsafeMutablePointer<z_stream>, into output: inout ByteBuffer,
        mayGrow: (Int) -> Bool
    ) -> Failure? {
        while true {
            let step = min(max(output.readableBytes, stepBytes.lowerBound), stepBytes.upperBound)
            var code = Z_OK
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: step) { space in
                stream.pointee.next_out = space.baseAddress?.assumingMemoryBound(to: Bytef.self)
                stream.pointee.avail_out = uInt(step)
                code = inflate(stream, Z_NO_FLUSH)
                return step - Int(stream.pointee.avail_out)
            }
            guard mayGrow(output.readableBytes) else { return .stopped }
            switch code {
            case Z_OK: break
            case Z_STREAM_END where stream.pointee.avail_in == 0: return nil
            case Z_STREAM_END: inflateReset(stream)
            // No progress although there was space for output.
            case Z_BUF_ERROR: return .truncated
            default:
                if let reason = stream.pointee.msg { return .invalid(String(cString: reason)) }
                return .invalid(String(cString: zError(code)))
            }
        }
    }
}
