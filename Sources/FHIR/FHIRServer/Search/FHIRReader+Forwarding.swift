import FHIRDatabase
import HTTPTypes
import Hummingbird
import NIOCore
import RPC
import ResourceLimits
import Synchronization

extension FHIRReader {
    /// The caller, as the member that serves a forwarded request sees it.
    private struct Client: FHIRConnection {
        let peer: SocketAddress?
        let isSecure = false

        func requestBody(bytesMax: Int, isAwaited: Bool) {}
        func discardBody() {}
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
            if count > bytesMax { throw BodyCollection.TooLarge() }
        }

        func finish(_ trailingHeaders: HTTPFields?) {}
    }

    /// Sends a request that `parse` has accepted to a member with a replica, which admits and audits it.
    ///
    /// - Returns: nil if no member served it.
    func forward(
        _ path: String, authorization: String?, peer: SocketAddress?, to members: [RPCClient]
    ) async throws(FHIRFailure) -> Response? {
        var fields = HTTPFields()
        fields[.accept] = "application/fhir+json"
        fields[.prefer] = "handling=strict"
        fields[.console] = "1"
        fields[.authorization] = authorization
        let head = HTTPRequest(
            method: .get, scheme: nil, authority: "localhost", path: path, headerFields: fields)
        var upload = Upload(
            Request(head: head, body: RequestBody(buffer: ByteBuffer())), from: Client(peer: peer))
        let forwarder = RequestForwarder(head, limits: settings.limits, memory: settings.memory)
        guard let response = try await forwarder.send(&upload, toOneOf: members) else { return nil }
        let (collected, bytesMax) = (Collected(), settings.limits.pageBytesMax)
        do {
            try await response.body.write(Collector(collected: collected, bytesMax: bytesMax))
        } catch is BodyCollection.TooLarge {
            throw FHIRFailure(
                400, .tooLong,
                "The response is larger than \(bytesMax) bytes. Use a lower _count, or the FHIR port"
            )
        } catch {
            throw FHIRFailure(.unavailable(reason: "the member that served the request was lost"))
        }
        return Response(
            status: response.status.code, body: collected.bytes.withLock { $0 },
            retryAfterSeconds: response.headers[.retryAfter].flatMap { Int($0) })
    }
}
