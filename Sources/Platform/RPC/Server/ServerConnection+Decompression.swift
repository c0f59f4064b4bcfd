import NIOCore
import NIOPosix
import ResourceLimits

// Compressed request messages (grpc/grpc `doc/compression.md`). Responses are never compressed.
extension ServerConnection {
    /// The event loops also carry Raft's heartbeats, so they decompress only messages that are small
    /// and expand moderately. Others go to a thread pool.
    private static let inlineBytesMax = 32 << 10
    private static let inlineRatioMax = 16

    /// Announces the encodings that requests may use.
    var acceptEncodingField: [UInt8] {
        AnswerHeaders.field(
            "grpc-accept-encoding",
            (["identity"] + settings.decompressors.keys.sorted()).joined(separator: ","))
    }

    /// - Returns: the message, or nil if `decompressed` will be called with it later.
    func decompress(
        _ message: ByteBuffer, of call: RPCCallContext, with decompressor: @escaping RPCDecompressor
    ) -> ByteBuffer? {
        let count = message.readableBytes
        let bytesMax = settings.requestBytesMax
        let inlineMax = min(count * Self.inlineRatioMax, Self.inlineBytesMax, bytesMax)
        if count <= Self.inlineBytesMax,
            let small = try? decompressor(message, { $0 <= inlineMax })
        {
            return small
        }
        call.decompressingBytes = MessageReader.prefixBytes + count
        let output = MemoryReservation(.processing, in: settings.memory)
        let exhausted = memoryExhausted
        let input = message.compacted()
        NIOThreadPool.singleton.submit { _ in
            if call.isCancelled { return }
            var refusal: RPCStatus?
            let result = Result {
                try decompressor(input) { bytes in
                    if bytes > bytesMax {
                        refusal = RPCStatus(
                            .resourceExhausted,
                            "received message after decompression larger than max (\(bytesMax))")
                    } else if !output.resize(to: bytes) {
                        refusal = exhausted
                    }
                    return refusal == nil && !call.isCancelled
                }
            }.mapError { error in
                refusal ?? RPCStatus(.internalError, "failed to decompress the request: \(error)")
            }
            call.outbox.enqueue(.decompressed(call, result, output))
        }
        return nil
    }

    func decompressed(_ result: Result<ByteBuffer, RPCStatus>, of call: RPCCallContext) {
        call.decompressingBytes = 0
        guard !call.finished else { return }
        switch result {
        case .success(let message): call.decompressed = message
        case .failure(let status): return fail(call, status)
        }
        resumeDelivery(of: call)
    }
}
