import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits
import ResourceLimits
import Synchronization

extension FHIRReader {
    /// The caller, as the member that serves a forwarded request sees it.
    private final class Client: FHIRConnection {
        let peer: SocketAddress?
        let isSecure = false

        init(peer: SocketAddress?) { self.peer = peer }

        func receivePiece(
            of count: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget
        ) -> Result<ByteBuffer, BodyFailure> { .failure(.endedEarly) }

        func receiveBody(
            bytesMax: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget
        ) async -> Result<ByteBuffer, BodyFailure> { .success(ByteBuffer()) }

        func abort() {}

        func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
            -> Value
        {
            await body()
        }
    }

    private final class Collected: Sendable {
        let bytes = Mutex<[UInt8]>([])
    }

    private struct Collector: ResponseBodyWriter {
        let collected: Collected
        let bytesMax: Int

        func write(_ buffer: ByteBuffer) throws {
            let count = collected.bytes.withLock { bytes in
                bytes.append(contentsOf: buffer.readableBytesView)
                return bytes.count
            }
            if count > bytesMax { throw BodyFailure.tooLarge }
        }
    }

    /// Sends a request that `parse` has accepted to a member with a replica, which admits and audits it.
    ///
    /// - Returns: nil if no member served it.
    func forward(
        _ path: String, authorization: String?, peer: SocketAddress?, to members: [RPCClient]
    ) async throws(FHIRFailure) -> Response? {
        var fields = MessageHeaders()
        fields[.accept] = "application/fhir+json"
        fields[.prefer] = "handling=strict"
        fields[.console] = "1"
        fields[.authorization] = authorization
        let head = ServerRequest(
            method: "GET", target: path, authority: "localhost", headers: fields)
        var upload = Upload(RequestHead(head), from: Client(peer: peer))
        let forwarder = RequestForwarder(head, limits: settings.limits, memory: settings.memory)
        guard let response = try await forwarder.send(&upload, toOneOf: members) else { return nil }
        let (collected, bytesMax) = (Collected(), settings.limits.pageBytesMax)
        try await MemoryCharge.current?.take(min(response.body.length ?? .max, bytesMax))
        do {
            try await response.body.write(to: Collector(collected: collected, bytesMax: bytesMax))
        } catch BodyFailure.tooLarge {
            throw FHIRFailure(
                400, .tooLong,
                "The response is larger than \(bytesMax) bytes. Use a lower _count, or the FHIR port"
            )
        } catch {
            throw FHIRFailure(.unavailable(reason: "the member that served the request was lost"))
        }
        return Response(
            status: response.status, body: collected.bytes.withLock { $0 },
            retryAfterSeconds: response.headers[.retryAfter].flatMap { Int($0) })
    }
}
