import FHIRDatabase
import HTTPTypes
import Hummingbird
import NIOCore
import ResourceLimits

extension Response {
    /// The same response, with its body reserved in `memory` until the client has read it. If the
    /// budget evicts the body, the connection is closed.
    ///
    /// - Parameter mayDrop: throw 503 if the body does not fit, instead of exceeding the budget.
    func reserved(
        in memory: MemoryBudget, client: any FHIRConnection, mayDrop: Bool
    ) throws(FHIRFailure) -> Response {
        guard let count = body.contentLength, count > SlicingWriter.sliceBytes else { return self }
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
        return Response(
            status: status, headers: headers,
            body: ResponseBody(contentLength: count) { writer in
                defer { reservation.forceResize(to: 0) }
                try await whole.write(
                    SlicingWriter(base: writer, client: client, reservation: reservation))
            })
    }
}

/// Writes a body at the pace at which the client reads it.
struct SlicingWriter: ResponseBodyWriter {
    static let sliceBytes = 64 << 10

    /// Bytes that may be queued in the transport, outside the budget.
    private static let unsettledBytesMax = 4 * sliceBytes

    var base: any ResponseBodyWriter
    let client: any FHIRConnection
    let reservation: MemoryReservation
    var unsettledBytes = 0

    mutating func write(_ buffer: ByteBuffer) async throws {
        var rest = buffer
        while rest.readableBytes > 0,
            let slice = rest.readSlice(length: min(Self.sliceBytes, rest.readableBytes))
        {
            // A copy: the last slices would keep the whole body alive after its reservation ends.
            var copy = ByteBufferAllocator().buffer(capacity: slice.readableBytes)
            copy.writeImmutableBuffer(slice)
            try await base.write(copy)
            reservation.recordProgress()
            unsettledBytes += slice.readableBytes
            guard unsettledBytes >= Self.unsettledBytesMax else { continue }
            await client.settleWrites()
            unsettledBytes = 0
        }
    }

    consuming func finish(_ trailingHeaders: HTTPFields?) async throws {
        try await base.finish(trailingHeaders)
    }
}
