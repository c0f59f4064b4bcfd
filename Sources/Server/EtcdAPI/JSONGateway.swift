import JSON
import NIOCore
import NIOHTTP1
import NIOPosix
import Primitives
import RPC
import ResourceLimits
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import Telemetry
import Threading
import TransportSecurity
import WireProtocol

/// etcd's JSON gateway: `POST /v3/kv/range` with the request as JSON, keys and values in base64, and
/// so on (`JSONGateway+Routes`). Each request becomes a gRPC call to this server itself, so that both
/// ways mean the same.
package struct JSONGateway: Sendable {
    /// Bounds the memory of the search for a syntax error.
    private static let explainedValuesMax = 100_000

    /// A conversion that takes less memory is never refused.
    private static let unrefusedBytes: Int = 256 << 10

    private let client: LocalClient
    private let origins: OriginPolicy

    package init(client: LocalClient, origins: OriginPolicy = OriginPolicy()) {
        self.client = client
        self.origins = origins
    }

    /// - Returns: false: the path is not the gateway's.
    func answer(
        _ request: HTTP1Request, _ respond: @escaping @Sendable (HTTP1Response) -> Void
    ) -> Bool {
        guard request.path.hasPrefix("/v3/") || request.path.hasPrefix("/v3beta/") else {
            return false
        }
        if let objection = origins.apiObjection(
            to: OriginPolicy.Request(request),
            usesCertificate: request.certificateName != nil
                && request.header("authorization") == nil)
        {
            respond(Self.refusal(RPCStatus(objection)))
            return true
        }
        let path = request.path.drop { $0 != "3" }.drop { $0 != "/" }
        guard let route = Self.routes[String(path)] else {
            let paths = Self.routes.keys.sorted().map { "/v3\($0)" }.joined(separator: ", ")
            respond(
                Self.refusal(
                    RPCStatus(.notFound, "Not Found", detail: "the gateway serves \(paths)")))
            return true
        }
        guard request.method == "POST" else {
            respond(
                Self.refusal(
                    RPCStatus(.unimplemented, "Method Not Allowed", detail: "send a POST request")))
            return true
        }
        guard let metadata = Self.metadata(request) else {
            respond(
                Self.refusal(
                    RPCStatus(
                        .invalidArgument,
                        "a keyspace name must be printable ASCII, of at most \(RPCMetadata.forwardedBytesMax) bytes"
                    )))
            return true
        }
        Self.offLoop { [self] in call(route, request, metadata, respond) }
        return true
    }

    /// Texts of many megabytes are read and written on threads that may take their time: the event loops
    /// carry the members' heartbeats, too.
    private static func offLoop(_ body: @escaping @Sendable () -> Void) {
        NIOThreadPool.singleton.submit { _ in body() }
    }

    private func call(
        _ route: Route, _ request: HTTP1Request, _ metadata: RPCMetadata,
        _ respond: @escaping @Sendable (HTTP1Response) -> Void
    ) {
        // Each becomes a message, which takes many times its two characters.
        let objects = request.body.withUnsafeReadableBytes { bytes in
            bytes.count(where: { $0 == UInt8(ascii: "{") })
        }
        let limits: MessageLimits = route.isRecords ? .command() : .txn(client.limits)
        guard objects <= 1 + limits.nestedMax else {
            return respond(Self.refusal(RPCStatus(limits.refusal), route))
        }
        let charge = MemoryCharge(to: RequestAccount(in: client.limits.memory))
        guard Self.reserveConversion(of: request.body, messages: objects, in: charge) else {
            let cause: String =
                "\(EtcdError.notAppliedText) \(client.limits.memory.exhaustedMessage)"
            return respond(
                Self.refusal(RPCStatus(.resourceExhausted, cause, cause: .notApplied), route))
        }
        let message: ByteBuffer
        do {
            defer { charge.release() }
            message = try route.request(request.body)
        } catch {
            return respond(
                Self.refusal(RPCStatus(.invalidArgument, Self.explain(error, in: request.body))))
        }
        let lasts = route.lane == .jsonStreams
        let slot = lasts ? client.jsonStreams.take() : nil
        if lasts && slot == nil {
            return respond(
                Self.refusal(
                    RPCStatus(
                        .resourceExhausted,
                        "spine: this member is at its limit of \(RequestLimits.gatewayStreams) "
                            + "open gateway streams; use another member, or gRPC",
                        cause: .notApplied), route))
        }
        do throws(RPCClientError) {
            let rpc = try client.open(route.lane)
            if route.streams {
                let messages = rpc.serverStreaming(route.call, message, metadata: metadata)
                let response = Task { await Self.stream(messages, route, slot, charge) }
                // Before the answer, whose body takes this place.
                request.disconnection.onDisconnect { response.cancel() }
                Task { respond(await response.value) }
            } else {
                let cancel = rpc.unary(route.call, message, metadata: metadata) { result in
                    if case .success(let message) = result { charge.force(message.readableBytes) }
                    Self.offLoop {
                        respond(Self.response(result, route, charge))
                        withExtendedLifetime(slot) {}
                    }
                }
                request.disconnection.onDisconnect(cancel)
            }
        } catch {
            respond(Self.refusal(error.status, route))
        }
    }

    /// A conversion holds its input, the decoded messages, and a few copies of its output.
    private static func reserveConversion(
        of input: ByteBuffer, messages: Int, in charge: MemoryCharge
    ) -> Bool {
        let bytes: Int = min(
            6 * input.readableBytes + 400 * messages, charge.account.budget.requestBytesMax)
        return charge.resize(to: bytes, force: bytes <= unrefusedBytes) == nil
    }

    /// Converts a response to JSON, and releases the charge. The HTTP server reserves the result.
    private static func text(of message: ByteBuffer, _ route: Route, _ charge: MemoryCharge)
        throws(RPCStatus) -> ByteBuffer
    {
        defer { charge.release() }
        let records: Int = route.records?.count(in: Bytes(buffer: message)) ?? 0
        guard reserveConversion(of: message, messages: records, in: charge) else {
            throw RPCStatus(dropping: message.readableBytes, in: charge.account.budget)
        }
        do { return try route.response(message) } catch {
            throw RPCStatus(
                .internalError, "the response cannot be encoded as JSON; use gRPC for this request")
        }
    }

    /// Protobuf's decoder reports no position, so a body that it rejects is parsed again to find a syntax error.
    private static func explain(_ failure: any Error, in body: ByteBuffer) -> String {
        do throws(JSONParseError) {
            _ = try JSONParser.parse(body.readableBytesView, valuesMax: explainedValuesMax)
        } catch {
            if error.reason != .tooManyValues(limit: explainedValuesMax) {
                return "the body is not valid JSON: \(error)"
            }
        }
        return
            "the body is not a valid request: \(ErrorText.describe(failure)); check the fields' types, "
            + "and encode keys and values in base64"
    }

    /// `Grpc-Metadata-Spine-Keyspace: fhir` is the metadata `spine-keyspace: fhir`, as grpc-gateway
    /// passes on what begins so. The metadata's own name counts too, or its request would go to `default` unnoticed.
    ///
    /// - Returns: nil: no keyspace can have that name.
    private static func metadata(_ request: HTTP1Request) -> RPCMetadata? {
        let name =
            request.header("grpc-metadata-spine-keyspace") ?? request.header("spine-keyspace")
        let bytes = (name ?? "").utf8
        guard bytes.count <= RPCMetadata.forwardedBytesMax,
            bytes.allSatisfy({ $0 > 0x20 && $0 < 0x7F })
        else { return nil }
        return RPCMetadata(
            forwarding: request.origin, keyspace: name, credentials: request.credentials,
            parent: request.header(TraceContext.headerName).flatMap(TraceContext.init))
    }

    private static func response(
        _ result: Result<ByteBuffer, RPCClientError>, _ route: Route, _ charge: MemoryCharge
    ) -> HTTP1Response {
        switch result {
        case .failure(let error): return refusal(error.status, route)
        case .success(let message):
            do {
                return json(.ok, try text(of: message, route, charge))
            } catch {
                return refusal(error, route)
            }
        }
    }

    /// A line for each message, `{"result":…}`; a failure ends it with `{"error":…}`. The first line is waited
    /// for, as by grpc-gateway: if that is a failure, the response's status says so, too.
    ///
    /// - Parameter slot: held until the body has ended.
    private static func stream(
        _ messages: RPCMessageStream, _ route: Route, _ slot: Slots.Slot?, _ charge: MemoryCharge
    ) async -> HTTP1Response {
        do throws(RPCStatus) {
            guard let first = try await line(messages, route, charge) else {
                return json(.ok, ByteBuffer())
            }
            var response = json(.ok, first)
            let rest = Mutex<RPCMessageStream?>(messages)
            response.stream = HTTP1Stream {
                defer { withExtendedLifetime(slot) {} }
                guard let messages = rest.withLock({ $0 }) else { return nil }
                do throws(RPCStatus) {
                    return try await line(messages, route, charge)
                } catch {
                    rest.withLock { $0 = nil }
                    return lastLine(error, route)
                }
            }
            return response
        } catch {
            return json(httpStatus(error.code), lastLine(error, route))
        }
    }

    /// - Returns: of the next message; nil: there is none.
    private static func line(
        _ messages: RPCMessageStream, _ route: Route, _ charge: MemoryCharge
    ) async throws(RPCStatus) -> ByteBuffer? {
        var reader = messages.makeAsyncIterator()
        let message: ByteBuffer?
        do { message = try await reader.next() } catch { throw error.status }
        guard let message else { return nil }
        var line = ByteBuffer(string: "{\"result\":")
        line.writeImmutableBuffer(try text(of: message, route, charge))
        line.writeString("}\n")
        return line
    }

    /// Of a stream that fails: grpc-gateway's `StreamError`.
    private static func lastLine(_ status: RPCStatus, _ route: Route) -> ByteBuffer {
        let http = httpStatus(status.code)
        return ByteBuffer(
            string: "{\"error\":{\"grpc_code\":\(status.code.rawValue),\"http_code\":\(http.code),"
                + "\"message\":\(quoted(status.message)),"
                + "\"http_status\":\(quoted(http.reasonPhrase))\(extraMembers(status, route))}}\n")
    }

    private static func json(_ status: HTTPResponseStatus, _ body: ByteBuffer) -> HTTP1Response {
        HTTP1Response(
            status: Int(status.code), headers: [("content-type", "application/json")], body: body)
    }

    private static func refusal(_ status: RPCStatus, _ route: Route? = nil) -> HTTP1Response {
        let text = quoted(status.message)
        return json(
            httpStatus(status.code),
            ByteBuffer(
                string:
                    "{\"error\":\(text),\"message\":\(text),\"code\":\(status.code.rawValue)\(extraMembers(status, route))}"
            ))
    }

    /// gRPC has these in trailers.
    private static func extraMembers(_ status: RPCStatus, _ route: Route?) -> String {
        let cause: String? = route?.isRecords == true ? status.cause?.rawValue : nil
        return (status.detail.map { ",\"detail\":\(quoted($0))" } ?? "")
            + (cause.map { ",\"cause\":\(quoted($0))" } ?? "")
    }

    /// A string of JSON (RFC 8259 §7).
    static func quoted(_ text: String) -> String {
        var quoted = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\": quoted += "\\\(scalar)"
            case _ where scalar.value < 0x20:
                let digits = String(scalar.value, radix: 16)
                quoted += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return quoted + "\""
    }

    /// As the grpc-gateway in etcd 3.4 translates gRPC's codes.
    private static func httpStatus(_ code: RPCStatusCode) -> HTTPResponseStatus {
        switch code {
        case .ok: .ok
        case .cancelled: .requestTimeout
        case .invalidArgument, .outOfRange: .badRequest
        case .deadlineExceeded: .gatewayTimeout
        case .notFound: .notFound
        case .alreadyExists, .aborted: .conflict
        case .permissionDenied: .forbidden
        case .unauthenticated: .unauthorized
        case .failedPrecondition: .preconditionFailed
        case .resourceExhausted: .tooManyRequests
        case .unimplemented: .notImplemented
        case .unavailable: .serviceUnavailable
        case .unknown, .internalError, .dataLoss: .internalServerError
        }
    }
}
