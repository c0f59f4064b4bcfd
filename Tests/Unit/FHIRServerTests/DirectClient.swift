import FHIRDatabase
import HTTPTypes
import NIOCore
import RPC
import ResourceLimits
import Synchronization

@testable import FHIRServer

/// A client whose whole request is in memory. It records the pieces of a response's body.
final class TestConnection: FHIRConnection, ResponseBodyWriter {
    let peer: SocketAddress?
    let isSecure: Bool
    let received = Mutex(ByteBuffer())
    private let body: ByteBuffer
    private let offset = Mutex(0)

    init(peer: SocketAddress? = nil, isSecure: Bool = false, body: ByteBuffer = ByteBuffer()) {
        (self.peer, self.isSecure, self.body) = (peer, isSecure, body)
    }

    func receiveBody(bytesMax: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        -> Result<ByteBuffer, BodyFailure>
    {
        guard body.readableBytes <= bytesMax else { return .failure(.tooLarge) }
        let fits = MemoryReservation(.receiving, in: memory).resize(to: body.readableBytes)
        return fits ? .success(body) : .failure(.outOfMemory)
    }

    func receivePiece(of count: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        -> Result<ByteBuffer, BodyFailure>
    {
        offset.withLock { offset in
            let piece = ByteBuffer(bytes: body.readableBytesView.dropFirst(offset).prefix(count))
            offset += piece.readableBytes
            return .success(piece)
        }
    }

    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value
    {
        await body()
    }

    func abort() {}

    func write(_ buffer: ByteBuffer) { received.withLock { _ = $0.writeImmutableBuffer(buffer) } }
}

/// Calls a responder without a socket.
struct DirectClient: Sendable {
    struct Response {
        var status: HTTPResponse.Status
        var headers: HTTPFields
        var body: ByteBuffer
    }

    private let responder: FHIRResponder

    init(
        _ service: any RecordService, settings: FHIRServerSettings,
        newID: @escaping @Sendable () -> String = randomResourceID
    ) {
        responder = FHIRResponder(service, settings: settings, newID: newID)
    }

    func executeRequest(
        uri: String, method: HTTPRequest.Method, headers: HTTPFields, body: ByteBuffer?
    ) async throws -> Response {
        var request = ServerRequest(method: method.rawValue, target: uri, authority: "localhost")
        for field in headers {
            request.headers.append(MessageHeaders.Name(field.name.rawName)!, field.value)
        }
        if let body { request.headers[.contentLength] = String(body.readableBytes) }
        let client = TestConnection(body: body ?? ByteBuffer())
        let response = await responder.respond(to: request, from: client, on: nil)
        try await response.body.write(to: client)
        return Response(
            status: .init(code: response.status),
            headers: HTTPFields(
                response.headers.fields.map {
                    HTTPField(name: HTTPField.Name($0.name.text)!, value: $0.value)
                }), body: client.received.withLock { $0 })
    }
}
