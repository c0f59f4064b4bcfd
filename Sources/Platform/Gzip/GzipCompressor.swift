import CZlib

/// Compresses one gzip member (RFC 1952) piece by piece, at zlib's fastest level.
package final class GzipCompressor {
    /// The memory that zlib holds for one compressor (zconf.h).
    package static let stateBytes = 256 << 10
    private static let stepBytes = 64 << 10
    private static let memoryLevel: Int32 = 8

    /// zlib keeps the address of the stream, so it must not move.
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)

    package init() {
        stream.initialize(to: z_stream())
        // Adding 16 to the window size selects the gzip wrapper.
        let code = deflateInit2_(
            stream, Z_BEST_SPEED, Z_DEFLATED, MAX_WBITS + 16, Self.memoryLevel, Z_DEFAULT_STRATEGY,
            ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(code == Z_OK, "deflateInit2 returned \(code)")
    }

    deinit {
        deflateEnd(stream)
        stream.deallocate()
    }

    /// The output is flushed, so the receiver can decompress all input so far.
    ///
    /// - Parameters:
    ///   - input: less than 4 GiB.
    ///   - isLast: ends the member. No call may follow.
    package func compress(_ input: [UInt8], isLast: Bool) -> [UInt8] {
        var output: [UInt8] = []
        var space = [UInt8](repeating: 0, count: min(input.count + 64, Self.stepBytes))
        input.withUnsafeBufferPointer { bytes in
            stream.pointee.next_in = UnsafeMutablePointer(mutating: bytes.baseAddress)
            stream.pointee.avail_in = uInt(bytes.count)
            repeat {
                space.withUnsafeMutableBufferPointer { space in
                    stream.pointee.next_out = space.baseAddress
                    stream.pointee.avail_out = uInt(space.count)
                    let code = deflate(stream, isLast ? Z_FINISH : Z_SYNC_FLUSH)
                    precondition(code != Z_STREAM_ERROR, "deflate was called after the last piece")
                }
                output += space[..<(space.count - Int(stream.pointee.avail_out))]
            } while stream.pointee.avail_out == 0
        }
        return output
    }
}

extension Gzip {
    /// - Parameter input: less than 4 GiB.
    package static func compress(_ input: [UInt8]) -> [UInt8] {
        GzipCompressor().compress(input, isLast: true)
    }
}
