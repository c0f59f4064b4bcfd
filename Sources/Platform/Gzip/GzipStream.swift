import CZlib

/// Decompresses concatenated gzip members piece by piece, in constant memory.
package final class GzipStream {
    private static let outputBytes = 64 << 10

    /// zlib keeps the address of the stream, so it must not move.
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private var input: [UInt8] = []
    private var consumed = 0
    private var isBetweenMembers = false

    package init() throws(Gzip.Failure) {
        stream.initialize(to: z_stream())
        // Adding 16 selects the gzip wrapper (`inflateInit2` in zlib.h).
        let code = inflateInit2_(
            stream, MAX_WBITS + 16, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        guard code == Z_OK else { throw .invalid(String(cString: zError(code))) }
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// Up to 64 KiB of output; empty at the end.
    ///
    /// - Parameter more: returns the next compressed bytes, or none at their end.
    package func read(from more: () throws -> [UInt8]) throws -> [UInt8] {
        var output = [UInt8](repeating: 0, count: Self.outputBytes)
        while true {
            if consumed == input.count { (input, consumed) = (try more(), 0) }
            if input.isEmpty, isBetweenMembers { return [] }
            let code = input.withUnsafeMutableBufferPointer { source in
                output.withUnsafeMutableBufferPointer { target in
                    stream.pointee.next_in = source.baseAddress?.advanced(by: consumed)
                    stream.pointee.avail_in = uInt(source.count - consumed)
                    stream.pointee.next_out = target.baseAddress
                    stream.pointee.avail_out = uInt(target.count)
                    return inflate(stream, Z_NO_FLUSH)
                }
            }
            consumed = input.count - Int(stream.pointee.avail_in)
            isBetweenMembers = code == Z_STREAM_END
            switch code {
            case Z_OK: break
            case Z_STREAM_END: inflateReset(stream)
            case Z_BUF_ERROR: throw Gzip.Failure.truncated
            default:
                if let reason = stream.pointee.msg {
                    throw Gzip.Failure.invalid(String(cString: reason))
                }
                throw Gzip.Failure.invalid(String(cString: zError(code)))
            }
            let count = output.count - Int(stream.pointee.avail_out)
            if count > 0 { return Array(output[..<count]) }
        }
    }
}
