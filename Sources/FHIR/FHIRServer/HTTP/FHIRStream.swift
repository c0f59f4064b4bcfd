import RPC
import FHIRDatabase
import Gzip
import NIOCore
import ResourceLimits

/// A response body that is produced while it is sent, at the pace at which the client reads.
struct FHIRStream: Sendable {
    var contentType: String
    /// The memory that it keeps between two chunks.
    var heldBytes: @Sendable () async -> Int = { 0 }
    /// The next chunk, or nil at the end. An error aborts the connection, so that a body that was
    /// cut short never looks complete.
    var next: @Sendable () async throws -> [UInt8]?

    /// Each chunk is reserved in `memory` until the client has read it. If the budget evicts it,
    /// the connection is closed.
    func body(isGzip: Bool, memory: MemoryBudget, client: any FHIRConnection) -> ResponseBody {
        // The body is written after the responder has returned, outside its context.
        let context = FHIRContext { ($0.trace, $0.arrival, $0.hasWorkLimit) = (nil, nil, false) }
        return .written(length: nil) { writer in
            let reservation = MemoryReservation(.sending, in: memory) { client.abort() }
            defer { reservation.forceResize(to: 0) }
            let slicing = SlicingWriter(base: writer, reservation: reservation)
            let compressor = isGzip ? GzipCompressor() : nil
            let overhead = isGzip ? GzipCompressor.stateBytes : 0
            try await EventLoopExecutor.leave {
                while let chunk = try await context.run({ try await MemoryCharge.scoped(next) }) {
                    reservation.forceResize(to: chunk.count + overhead + (await heldBytes()))
                    try await slicing.write(
                        ByteBuffer(bytes: compressor?.compress(chunk, isLast: false) ?? chunk))
                    reservation.forceResize(to: 0)
                }
            }
            if let compressor {
                try await slicing.write(ByteBuffer(bytes: compressor.compress([], isLast: true)))
            }
        }
    }
}
