import AccessModel
import FHIRDatabase
import FHIRSearch
import HTTPTypes
import Hummingbird
import JSON
import NIOCore
import ResourceLimits

extension FHIRResponder {
    static let correlationID = HTTPField.Name("X-Correlation-Id")!

    /// Serves a request under a facade's mount.
    ///
    /// - Returns: the response, and the operation's name if the request named one.
    func serve(
        _ facade: any FHIRFacade, _ head: RequestHead, _ upload: inout Upload, http: HTTPRequest,
        requestID: String
    ) async -> (response: Response, operation: String?) {
        var operation: FacadeOperation?
        var result: FacadeResponse
        var audit: RequestAudit?
        var isAdmitted = false
        var body = FacadeBody([])
        let parsed = ParsedResources()
        let target = Result { () throws(FHIRFailure) in try head.target() }
        var caller = FHIRCaller(peer: upload.client.peer, requestID: requestID)
        do {
            if let preflight = try service.settings.cors.preflight(head) { return (preflight, nil) }
            let admitted = try await admit(nil, head, caller.peer, requestID).service
            (audit, isAdmitted, caller.admission) = (
                admitted.audit, true, admitted.audit?.admission
            )
            let base = try baseURL(http, upload.client)
            let request = try Self.request(
                to: facade, head, target.get(), base: base, access: admitted.access)
            let routed = try facade.operation(for: request)
            operation = routed
            let handler = try routed.prepare()
            try head.checkEncoding()
            if facade.service == .pds, !service.db.canHoldPDS {
                throw FHIRFailure(
                    .unavailable(
                        reason:
                            "\(facade.base) has partitions, so this API needs cluster level 4 (spinectl upgrade status)"
                    ))
            }
            audit?.review?.ignoreReads()
            body = FacadeBody(try await receiveBody(head, &upload, isLarge: routed.takesLargeBody))
            result = try await FHIRCaller.$current.withValue(caller) {
                try await ParsedResources.$current.withValue(parsed) {
                    try await run(handler, ResourceStore(service: admitted, base: base), body)
                }
            }
        } catch {
            result = Self.response(of: facade, for: error)
        }
        if !isAdmitted {
            // Routed only to name the operation in the metrics.
            let nobody = FHIRAccess(grant: .nothing, actor: nil)
            operation = try? facade.operation(
                for: Self.request(to: facade, head, target.get(), base: "", access: nobody))
        }
        let (name, isWrite) = (operation?.name ?? "unknown", operation?.isWrite ?? false)
        func asked() -> PatientClues {
            var clues = PatientClues(target: try? target.get())
            if let number = operation?.patient { clues.add(nhsNumber: number) }
            if let json = try? body.json() { clues.add(body: json) }
            return clues
        }
        let status = result.status
        if status == 401 || status == 403 {
            audit?.noteDenial(
                of: name, isWrite: isWrite, status: status, resource: operation?.resource,
                asked: asked())
        } else {
            audit?.note(asked(), isWrite: isWrite)
            if let resource = operation?.resource { audit?.noteNamed(resource) }
        }
        let withheld = await FHIRCaller.$current.withValue(caller) {
            await ParsedResources.$current.withValue(parsed) {
                await audit?.flush(name, isWrite: isWrite, status: status)
            }
        }
        if let withheld { result = Self.response(of: facade, for: withheld) }
        let response = await EventLoopExecutor.leave(unless: result.body.isBrief) {
            encode(result, facade, head, client: upload.client)
        }
        return (response, operation?.name)
    }

    private static func request(
        to facade: any FHIRFacade, _ head: RequestHead, _ target: RequestHead.Target, base: String,
        access: FHIRAccess
    ) -> FacadeRequest {
        FacadeRequest(
            method: head.methodName,
            path: Array(target.path.dropFirst(facade.mount.utf8.count { $0 == UInt8(ascii: "/") })),
            query: target.query.map { ($0.name, $0.value) },
            base: FHIRBase.root(of: base, mount: facade.base) + facade.mount, grant: access.grant,
            actor: access.actor,
            fields: head.fields)
    }

    private func receiveBody(_ head: RequestHead, _ upload: inout Upload, isLarge: Bool)
        async throws(FHIRFailure)
        -> [UInt8]
    {
        if upload.expectation == .unsupported {
            throw FHIRFailure(417, .notSupported, "Not done: \(HTTPExpectation.unsupportedMessage)")
        }
        guard [.post, .put, .patch].contains(head.method) else { return [] }
        guard
            HeaderElement.list(head.fields[.contentEncoding]).allSatisfy({ $0.name == "identity" })
        else { throw FHIRFailure(415, .notSupported, "The body must have no Content-Encoding") }
        var limits = service.limits
        if !isLarge { limits.bodyBytesMax = limits.facadeBodyBytesMax }
        return Array(buffer: try await upload.receive(limits: limits, memory: memory))
    }

    private func run(_ handler: FacadeOperation.Handler, _ store: ResourceStore, _ body: FacadeBody)
        async throws -> FacadeResponse
    {
        let processing = MemoryReservation(.processing, in: memory)
        processing.forceResize(to: body.bytes.count)
        defer { processing.forceResize(to: 0) }
        let weight = body.bytes.isEmpty ? 0 : BodyDecoder.weight(of: ByteBuffer(bytes: body.bytes))
        var result: Result<FacadeResponse, any Error>?
        _ = await gate.withAdmission(weight: max(service.limits.requestBytesMin, weight)) {
            do { result = .success(try await handler(store, body)) } catch {
                result = .failure(error)
            }
        }
        guard let result else { throw tooManyWaiting }
        return store.addingWarnings(to: try result.get())
    }

    static func response(of facade: any FHIRFacade, for error: any Error) -> FacadeResponse {
        var response = facade.response(for: error)
        let failure = error as? FHIRFailure
        if let failure { failure.noteAsCause() } else { response.noteAsCause() }
        if let seconds = failure?.retryAfterSeconds {
            response.headers["Retry-After"] = "\(seconds)"
        }
        if response.status == 401 {
            response.headers["WWW-Authenticate"] =
                failure?.challenge ?? #"Bearer error="insufficient_scope""#
        }
        return response
    }

    func encode(
        _ result: FacadeResponse, _ facade: any FHIRFacade, _ head: RequestHead,
        client: any FHIRConnection
    ) -> Response {
        func plain(_ result: FacadeResponse) -> Response {
            var headers = HTTPFields()
            headers[.contentType] = facade.contentType
            // The NHS's contract tests send this parameter to EPS, and require it of the response.
            if facade.service == .eps,
                head.fields[.contentType]?.hasSuffix("fhirVersion=4.0") == true
            {
                headers[.contentType] = facade.contentType + "; fhirVersion=4.0"
            }
            headers[Self.correlationID] = head.fields.value(of: Self.correlationID)
            for (name, value) in result.headers where HTTPField.isValidValue(value) {
                if let name = HTTPField.Name(name) { headers[name] = value }
            }
            if result.status == 204 {
                headers[.contentType] = nil
                return Response(status: .noContent, headers: headers)
            }
            return BodyEncoder(head).response(result.status, headers, result.body.serialized())
        }
        do {
            return try plain(result).reserved(
                in: memory, client: client, mayDrop: head.method == .get)
        } catch {
            return plain(Self.response(of: facade, for: error))
        }
    }
}
