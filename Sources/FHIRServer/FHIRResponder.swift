import FHIRCore
import HTTPTypes
import Hummingbird
import JSON
import Logging
import NIOCore
import ResourceLimits

/// HTTP's side of the FHIR service: content negotiation, bodies, headers and status codes (FHIR R4
/// "RESTful API"). Paths outside `/fhir` are 404.
struct FHIRResponder: HTTPResponder {
    typealias Context = FHIRRequestContext

    static let mount = "fhir"

    let service: FHIRService
    let gate: AdmissionGate
    let memory: MemoryBudget

    private var limits: FHIRLimits { service.limits }

    func respond(to request: Request, context: Context) async throws -> Response {
        let requestID = request.headers.first { $0.name.canonicalName == "x-request-id" }
        let caller = FHIRCaller(peer: context.channel.remoteAddress, requestID: requestID?.value)
        return try await FHIRCaller.$current.withValue(caller) {
            try await serve(request, context: context)
        }
    }

    private func serve(_ request: Request, context: Context) async throws -> Response {
        let head = RequestHead(request.head, settings: service.settings)
        var upload = Upload(request, channel: context.channel)
        var response: Response
        do throws(FHIRFailure) {
            response = try await answer(head, &upload)
        } catch {
            response = head.response(error)
        }
        // The client may or may not send the body now (RFC 9110 §10.1.1).
        if upload.isIncomplete { response.headers[.connection] = "close" }
        context.logger.debug(
            "fhir request",
            metadata: [
                "method": "\(request.method.rawValue)", "type": "\(head.typeName)",
                "status": "\(response.status.code)",
            ])
        return response
    }

    private func answer(
        _ head: RequestHead, _ upload: inout Upload
    ) async throws(FHIRFailure) -> Response {
        if upload.expectation == .unsupported {
            throw FHIRFailure(417, .notSupported, "Not done: \(HTTPExpectation.unsupportedMessage)")
        }
        let target = try head.target()
        guard target.path.first == Self.mount else {
            throw FHIRFailure(404, .notFound, "The FHIR service is at /\(Self.mount)")
        }
        let route = try FHIRRoute(Array(target.path.dropFirst()))
        try head.checkFormat(target.query, allowsNDJSON: route.operation != nil)
        guard let method = head.method, route.allowedMethods.contains(method) else {
            throw route.methodFailure(head.methodName)
        }
        var request = FHIRRequest(
            method: method, route: route, query: target.query, base: head.base)
        request.ifMatch = head.fields[.ifMatch]
        request.ifNoneMatch = head.fields[.ifNoneMatch]
        request.ifNoneExist = head.fields[.ifNoneExist]
        request.prefer = Preferences(
            header: head.fields[.prefer] ?? "",
            isStrictByDefault: service.settings.isStrictByDefault)
        let isForm = route.isSearchByPost
        var body: ByteBuffer?
        if method == .put || method == .patch
            || method == .post && (head.hasBody || !route.allowsEmptyBody)
        {
            try head.checkContentType(isForm: isForm)
            // Before admission, so that a client that sends slowly keeps no other request waiting.
            body = try await upload.receive(limits: limits, memory: memory)
        }
        let bodyBytes = body?.readableBytes ?? 0
        let processing = MemoryReservation(.processing, in: memory)
        processing.forceResize(to: bodyBytes)
        defer { processing.forceResize(to: 0) }

        let channel = upload.channel
        var response: Response?
        _ = await gate.withAdmission(weight: max(limits.requestBytesMin, bodyBytes)) {
            do throws(FHIRFailure) {
                if let body { request.body = try content(body.readableBytesView, isForm: isForm) }
                if head.isJSONPatch, case .json(let patch) = request.body {
                    request.body = .jsonPatch(patch)
                }
                let answer = try await service.perform(request, from: channel)
                let plain = head.response(answer, isPretty: target.isPretty)
                response = plain
                if let stream = answer.stream, head.methodName != "HEAD" {
                    var headers = plain.headers
                    headers[.contentLength] = nil
                    response = Response(
                        status: plain.status, headers: headers,
                        body: stream.body(memory: memory, channel: channel))
                }
            } catch {
                response = head.response(error)
            }
        }
        guard let response else {
            throw FHIRFailure(
                503, .throttled,
                "Not done: more than \(limits.waitingRequestsMax) requests are waiting",
                retryAfterSeconds: 1)
        }
        // The response to a write is the only record of its outcome, so it is never dropped.
        return try response.reserved(
            in: memory, channel: upload.channel, mayDrop: method == .get || isForm)
    }

    private func content(
        _ bytes: ByteBufferView, isForm: Bool
    ) throws(FHIRFailure) -> FHIRRequest.Body {
        if isForm {
            return .form(try RequestTarget.items(String(decoding: bytes, as: UTF8.self)))
        }
        do {
            return .json(try JSONParser.parse(bytes))
        } catch {
            throw FHIRFailure(400, .structure, "Not JSON: \(error)")
        }
    }
}

/// Gives the responder access to the request's connection.
struct FHIRRequestContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    let channel: any Channel

    init(source: ApplicationRequestContextSource) {
        coreContext = CoreRequestContextStorage(source: source)
        channel = source.channel
    }
}
