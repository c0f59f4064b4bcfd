import struct Foundation.Data
import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits
import SwiftProtobuf
import Synchronization
import WireProtocol

/// The serving member's end of one forwarded request.
final class ForwardedCall: RPCStreamHandler, FHIRConnection {
    private struct State {
        var hasHead = false
        var peer: SocketAddress?
        var isSecure = false
        /// Body bytes that the other member has been asked for and has not sent. It bounds `body`.
        var allowedBytes = 0
        var isHalfClosed = false
        var isCancelled = false
        /// Cancels a long read.
        var cancel: (@Sendable () -> Void)?
    }

    private struct BodyWriter: ResponseBodyWriter {
        let call: ForwardedCall

        func write(_ buffer: ByteBuffer) async throws {
            var rest = buffer
            while let bytes = rest.readBodyPart() {
                try await call.wait { call.writer.isWritable }
                call.writer.write(ResponsePart.with { $0.body = bytes }.encodedPart)
            }
        }
    }

    private let writer: RPCStreamWriter
    private let start: @Sendable (ServerRequest, ForwardedCall) -> Void
    private let state = Mutex(State())
    private let body = AsyncThrowingStream<ByteBuffer, any Error>.makeStream()
    /// Wakes `wait`, and ends when the call is over.
    private let changes = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))

    /// - Parameter start: called on the event loop, with the head of the request.
    init(
        _ writer: RPCStreamWriter, start: @escaping @Sendable (ServerRequest, ForwardedCall) -> Void
    ) {
        self.writer = writer
        self.start = start
    }

    func refuse() { writer.finish(RPCStatus(.notFound, "this member does not serve the base")) }

    func send(_ response: ServerResponse) async {
        var head = ResponsePart.Head()
        (head.status, head.headers) = (UInt32(response.status), response.headers.forwarded)
        head.isStreamed = response.body.length == nil
        head.bodyBytes = UInt64(response.body.length ?? 0)
        writer.write(ResponsePart.with { $0.head = head }.encodedPart)
        do {
            try await response.body.write(to: BodyWriter(call: self))
            // An earlier end would reset the stream, and too many resets close a connection that many clients share.
            try await wait { state.withLock { $0.isHalfClosed } }
            writer.finish()
        } catch {
            abort()
        }
    }

    private func wait(until isReady: () -> Bool) async throws {
        var changes = changes.stream.makeAsyncIterator()
        while !isReady() {
            guard !writer.isClosed, await changes.next() != nil else { throw CancellationError() }
        }
    }

    // MARK: RPCStreamHandler

    func received(message: ByteBuffer) {
        switch RequestPart(part: message)?.part {
        case .head(let head):
            guard let request = head.request, state.withLock({ !$0.hasHead }) else {
                return abort()
            }
            state.withLock { ($0.hasHead, $0.peer, $0.isSecure) = (true, head.peer, head.isSecure) }
            start(request, self)
        case .body(let bytes):
            let isAllowed = state.withLock { state in
                state.allowedBytes -= bytes.count
                return state.allowedBytes >= 0
            }
            if isAllowed { body.continuation.yield(ByteBuffer(bytes: bytes)) } else { abort() }
        case nil: abort()
        }
    }

    func receivedHalfClose() {
        let hasHead = state.withLock { state in
            state.isHalfClosed = true
            return state.hasHead
        }
        guard hasHead else { return abort() }
        body.continuation.finish()
        changes.continuation.yield()
    }

    func becameWritable() { changes.continuation.yield() }

    func cancelled() {
        let cancel = state.withLock { state in
            state.isCancelled = true
            return state.cancel.take()
        }
        cancel?()
        body.continuation.finish(throwing: CancellationError())
        changes.continuation.finish()
    }

    // MARK: FHIRConnection

    var peer: SocketAddress? { state.withLock { $0.peer } }
    var isSecure: Bool { state.withLock { $0.isSecure } }

    func receiveBody(bytesMax: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>
    {
        state.withLock { $0.allowedBytes = bytesMax }
        writer.write(ResponsePart.with { $0.bodyBytesMax = UInt64(bytesMax) }.encodedPart)
        return await BodyCollection.collect(
            body.stream, upTo: bytesMax, within: time, memory: memory)
    }

    func receivePiece(of count: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>
    {
        state.withLock { $0.allowedBytes = count }
        writer.write(ResponsePart.with { $0.bodyPieceBytes = UInt32(count) }.encodedPart)
        return await BodyCollection.collect(
            body.stream, upTo: count, isPiece: true, within: time, memory: memory)
    }

    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value
    {
        writer.write(ResponsePart.with { $0.isCancellable = true }.encodedPart)
        let task = Task { await body() }
        let isCancelled = state.withLock { state in
            state.cancel = { task.cancel() }
            return state.isCancelled
        }
        if isCancelled { task.cancel() }
        // The task holds its value, and a streamed response holds the caller's admission.
        defer { state.withLock { $0.cancel = nil } }
        return await task.value
    }

    func abort() {
        writer.finish(RPCStatus(.aborted, "the FHIR request was aborted"))
        cancelled()
    }
}
