import RPC
import AccessModel
import FHIRDatabase
import FHIRSearch
import JSON
import NIOCore
import ResourceLimits

extension FHIRResponder {
    /// Serves a request under a facade's mount.
    ///
    /// - Returns: the response, and the operation's name if the request named one.
    func serve(
        _ mounted: MountedFacade, _ head: RequestHead, _ upload: inout Upload, requestID: String
    ) async -> (response: ServerResponse, operation: String?) {
        var operation: FacadeOperation?
        var result: FacadeResponse
        var audit: RequestAudit?
        // Set once the request has been admitted.
        var context: FHIRContext?
        var body: FacadeBody?
        let target = Result { () throws(FHIRFailure) in try head.target() }
        let peer: SocketAddress? = upload.client.peer
        do {
            if let preflight = try service.settings.cors.preflight(head) { return (preflight, nil) }
            var admitted: FHIRService = service
            if let db = try service.db.withValidationBudgets.admittingAtOnce(
                Self.admissionRequest(nil, head, peer, requestID))
            {
                admitted.db = db
            } else {
                admitted = try await admit(nil, head, peer, requestID).service
            }
            audit = admitted.audit
            let reads: RequestReads? = head.method == .get ? RequestReads() : nil
            // The audit log's lookups must not be abandoned with the client.
            defer { reads?.end() }
            if let reads { upload.client.onLeaving { reads.abandon() } }
            let own = FHIRContext {
                $0.caller = FHIRCaller(
                    peer: peer, requestID: requestID, admission: audit?.admission)
                $0.parsed = ParsedResources()
                $0.reads = reads
            }
            context = own
            let base = try baseURL(head, upload.client)
            let request = try Self.request(
                to: mounted, head, target.get(), base: base, access: admitted.access)
            let routed = try mounted.facade.operation(for: request)
            operation = routed
            let handler = try routed.prepare()
            try head.checkEncoding()
            audit?.review?.ignoreReads()
            if upload.expectation == .unsupported {
                throw FHIRFailure(
                    417, .notSupported, "Not done: \(HTTPExpectation.unsupportedMessage)")
            }
            if head.method == .post || head.method == .put || head.method == .patch {
                body = FacadeBody(
                    try await receiveBody(head, &upload, isLarge: routed.takesLargeBody))
            }
            let isRegistry: Bool = mounted.service.role == .registry
            // The response to the registry's PATCH is the whole Patient.
            let wantsMarks: Bool = !routed.isWrite || isRegistry && head.method == .patch
            let listsPatients: Bool = isRegistry && routed.resource == nil
            result = try await FHIRContext.$current.withValue(own) {
                try await run(
                    handler, of: mounted,
                    ResourceStore(
                        service: admitted, base: base, owner: mounted.service,
                        wantsMarks: wantsMarks, listsPatients: listsPatients), body)
            }
        } catch {
            result = Self.response(of: mounted.facade, for: error)
        }
        if context == nil {
            // Routed only to name the operation in the metrics.
            operation = try? mounted.facade.operation(
                for: Self.request(to: mounted, head, target.get(), base: "", access: .nobody))
        }
        if let audit, audit.needsFlush || result.status == 401 || result.status == 403 {
            let (name, isWrite) = (operation?.name ?? "unknown", operation?.isWrite ?? false)
            func addAsked(to clues: inout PatientClues) {
                clues.add(target: try? target.get(), skipping: mounted.depth)
                if let number = operation?.patient { clues.add(nhsNumber: number) }
                if let json = try? body?.json() { clues.add(body: json) }
            }
            let status = result.status
            if status == 401 || status == 403 {
                var asked = PatientClues()
                addAsked(to: &asked)
                audit.noteDenial(
                    of: name, isWrite: isWrite, outcome: FHIROutcome(status: status),
                    resource: operation?.resource,
                    asked: asked)
            } else {
                audit.noteClues(isWrite: isWrite, addAsked)
                if let resource = operation?.resource { audit.noteNamed(resource) }
            }
            let withheld = await FHIRContext.$current.withValue(context) {
                await audit.flush(
                    name, isWrite: isWrite, outcome: FHIROutcome(status: status), isOfService: true)
            }
            if let withheld { result = Self.response(of: mounted.facade, for: withheld) }
        }
        if let text = result.text(upTo: EventLoopExecutor.briefBytesMax) {
            return (encode(result, as: text, mounted, head, client: upload.client), operation?.name)
        }
        let response = await EventLoopExecutor.leave {
            encode(result, mounted, head, client: upload.client)
        }
        return (response, operation?.name)
    }

    private static func request(
        to facade: MountedFacade, _ head: RequestHead, _ target: RequestHead.Target, base: String,
        access: FHIRAccess
    ) -> FacadeRequest {
        FacadeRequest(
            method: head.methodName, path: Array(target.path.dropFirst(facade.depth)),
            query: target.query.map { ($0.name, $0.value) },
            base: FHIRBase.root(of: base, mount: facade.base) + facade.mount, grant: access.grant,
            actor: access.actor, fields: head.fields)
    }

    private func receiveBody(_ head: RequestHead, _ upload: inout Upload, isLarge: Bool)
        async throws(FHIRFailure)
        -> [UInt8]
    {
        guard
            HeaderElement.list(head.fields[.contentEncoding]).allSatisfy({ $0.name == "identity" })
        else { throw FHIRFailure(415, .notSupported, "The body must have no Content-Encoding") }
        upload.digests = try BodyDigests(head.fields)
        var limits = service.limits
        if !isLarge { limits.bodyBytesMax = limits.facadeBodyBytesMax }
        let body: ByteBuffer = try await upload.receive(limits: limits, memory: memory)
        try await MemoryCharge.current?.take(
            body: body.readableBytes, weight: body.withUnsafeReadableBytes(BodyDecoder.weight(of:)))
        return Array(buffer: body)
    }

    private func run(
        _ handler: FacadeOperation.Handler, of mounted: borrowing MountedFacade,
        _ store: ResourceStore, _ body: FacadeBody?
    ) async throws -> FacadeResponse {
        do {
            return store.addingWarnings(to: try await handler(store, body ?? .empty))
        } catch  where store.hasMarks {
            // The undone write may have created what is not found.
            let response = Self.response(of: mounted.facade, for: error)
            guard response.status == 404 else { return response }
            return store.addingWarnings(to: response)
        }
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

    /// - Parameter text: of the body, if it has been written.
    func encode(
        _ result: FacadeResponse, as text: [UInt8]? = nil, _ facade: MountedFacade,
        _ head: RequestHead,
        client: any FHIRConnection
    ) -> ServerResponse {
        func plain(_ result: FacadeResponse, _ text: [UInt8]? = nil) -> ServerResponse {
            var headers = MessageHeaders()
            headers.reserveCapacity(10)
            headers[.contentType] = facade.contentType
            // The NHS's contract tests send this parameter with messages, and require it of the response.
            if facade.service.role == .messaging,
                head.fields[.contentType]?.hasSuffix("fhirVersion=4.0") == true
            {
                headers[.contentType] = facade.contentType + "; fhirVersion=4.0"
            }
            headers[.correlationID] = head.fields[.correlationID]
            for (name, value) in result.headers where MessageHeaders.isValid(value) {
                if let name = MessageHeaders.Name(name) { headers[name] = value }
            }
            if result.status == 204 {
                headers[.contentType] = nil
                return ServerResponse(status: 204, headers: headers)
            }
            let (encoder, bytes): (BodyEncoder, [UInt8]) = (BodyEncoder(head), text ?? result.text)
            return encoder.response(result.status, headers, bytes)
        }
        do {
            return try plain(result, text).reserved(
                in: memory, client: client, mayDrop: head.method == .get)
        } catch {
            return plain(Self.response(of: facade.facade, for: error))
        }
    }
}
