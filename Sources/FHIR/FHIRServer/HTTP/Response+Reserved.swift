import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits

extension ServerResponse {
    /// The same response, with its body reserved in `memory` until the client has read it. If the
    /// budget evicts the body, the connection is closed.
    ///
    /// - Parameter mayDrop: throw 503 if the body does not fit, instead of exceeding the budget.
    consuming func reserved(
        in memory: MemoryBudget, client: any FHIRConnection, mayDrop: Bool
    ) throws(FHIRFailure) -> ServerResponse {
        guard let count = body.length, count > SlicingWriter.sliceBytes else { return self }
        let reservation = MemoryReservation(.sending, in: memory) { client.abort() }
        if !mayDrop {
            reservation.forceResize(to: count)
        } else if !reservation.resize(to: count) {
            throw FHIRFailure(
                503, .throttled,
                "A response of \(count) bytes was dropped: \(memory.exhaustedMessage)",
                retryAfterSeconds: 1)
        }
        let whole = body
        return ServerResponse(
            status: status, headers: headers,
            body: .written(length: count) { writer in
                defer { reservation.forceResize(to: 0) }
                try await whole.write(to: SlicingWriter(base: writer, reservation: reservation))
            })
    }
}

/// Writes a body at the pace at which the client reads it.
struct SlicingWriter: ResponseBodyWriter {
    static let sliceBytes = 64 << 10

    let base: any ResponseBodyWriter
    let reservation: MemoryReservation

    func write(_ buffer: ByteBuffer) async throws {
        var rest = buffer
        while rest.readableBytes > 0,
            let slice = rest.readSlice(length: min(Self.sliceBytes, rest.readableBytes))
        {
            try await base.write(slice)
            reservation.recordProgress()
        }
    }
}
