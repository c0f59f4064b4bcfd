import NIOCore
import NIOHTTP2
import ResourceLimits

/// One call of a client. What changes is touched on the client's event loop only, which is what
/// makes the class safe to send.
final class ClientCall: @unchecked Sendable {
    typealias Completion = @Sendable (Result<ByteBuffer, RPCClientError>) -> Void

    enum Sink {
        case unary(Completion)
        case stream(MessageStreamBuffer)
        case duplex(any RPCDuplexHandler)
    }

    enum Phase {
        /// Not handed to the event loop yet.
        case new
        case queued
        case open
        case finished
    }

    /// A message up to this size is never dropped, so that small requests are served while the budget is full.
    private static let unrefusedBytes: Int = 256 << 10

    let path: String
    /// The request; empty where both sides stream.
    let message: ByteBuffer
    let metadata: RPCMetadata
    let deadline: NIODeadline?

    var sink: Sink
    /// Of a call whose requests come from an `RPCRequestWriter`.
    var requests: RPCRequestWriter.Queue?
    var phase = Phase.new
    var cancelledBeforeStart = false
    /// The connection that carries the call, once it is open.
    weak var connection: ClientConnection?
    var streamID = HTTP2StreamID.rootStream
    /// The request has been handed to HTTP/2.
    var wasSent = false
    /// HTTP/2 has written the request's last frame.
    var requestWritten = false
    var receivedHeaders = false
    var reader: MessageReader
    var response: ByteBuffer?
    var inboundWindowBytes = 0
    /// What has been charged for the message that is not complete yet.
    var arrivingBytes: Int = 0
    private let budget: MemoryBudget?
    /// Takes over the memory of a unary call's response.
    private let keeper: MemoryCharge?
    private var charge: MemoryCharge?

    init(
        path: String, message: ByteBuffer, metadata: RPCMetadata, timeout: Duration?, sink: Sink,
        settings: RPCClientSettings, keeper: MemoryCharge? = nil
    ) {
        self.path = path
        self.message = message
        self.metadata = metadata
        self.sink = sink
        deadline = timeout.map { .now() + $0.timeAmount }
        reader = MessageReader(bytesMax: settings.responseBytesMax)
        (budget, self.keeper) = (settings.memory, keeper)
    }

    /// Charges the message that is arriving, unless that has been done.
    ///
    /// - Returns: the status that ends the call if the message does not fit.
    func chargeArriving(_ bytes: Int) -> RPCStatus? {
        guard let budget, arrivingBytes == 0 else { return nil }
        if case .unary = sink, bytes < MemoryReservation.unitBytes { return nil }
        if case .stream(let buffer) = sink, buffer.isFull {
            guard buffer.reserve(heldUp: bytes) else {
                return RPCStatus(dropping: bytes, in: budget)
            }
            arrivingBytes = bytes
            return nil
        }
        if charge == nil {
            charge = MemoryCharge(to: keeper?.account ?? RequestAccount(in: budget))
        }
        if bytes <= Self.unrefusedBytes {
            charge?.force(bytes)
        } else if charge?.add(bytes) != nil {
            return RPCStatus(dropping: bytes, in: budget)
        }
        arrivingBytes = bytes
        return nil
    }

    /// Releases the memory of a streamed message, for which its buffer or its handler now accounts.
    func passedOn() { charge?.release() }

    /// Ends the call for its caller, once.
    func finish(_ status: RPCStatus, wasSent: Bool) {
        guard phase != .finished else { return }
        phase = .finished
        reader.drop()
        if status.code == .ok, let keeper { charge?.move(to: keeper) }
        charge?.release()
        let error = RPCClientError(status: status, wasSent: wasSent)
        switch sink {
        case .unary(let completion):
            sink = .unary { _ in }
            if let response = response.take(), status.code == .ok {
                completion(.success(response))
            } else if status.code == .ok {
                let status = RPCStatus(
                    .internalError, "the server returned status OK without a response message")
                completion(.failure(RPCClientError(status: status, wasSent: true)))
            } else {
                completion(.failure(error))
            }
        case .stream(let buffer):
            buffer.finish(status.code == .ok ? nil : error)
        case .duplex(let handler):
            // The handler may hold the call.
            sink = .unary { _ in }
            handler.ended(status.code == .ok ? nil : error)
        }
    }

    /// Ends the call from this side.
    func finish(_ status: RPCStatus) {
        finish(status, wasSent: wasSent)
    }
}
