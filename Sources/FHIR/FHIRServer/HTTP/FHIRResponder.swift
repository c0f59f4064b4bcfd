import RPC
import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import NIOCore
import OutgoingHTTP
import ResourceLimits
import Synchronization
import Telemetry

/// HTTP's side of the FHIR service: content negotiation, bodies, headers and status codes (FHIR R4
/// "RESTful API"). Paths outside the bases and the facades are 404.
struct FHIRResponder: Sendable {
    /// Of every response. A cache would serve stale records, without access checks or audit (RFC 9111 §5.2.2.5).
    static let cacheControl = "no-store"

    /// What the responders of one listener share.
    final class Listener: Sendable {
        let memory: MemoryBudget
        /// For the settings of one generation.
        let updated = Mutex<(generation: Int, service: FHIRService.Stored)?>(nil)

        init(_ settings: FHIRServerSettings) {
            memory = settings.memory
        }
    }

    private let stored: FHIRService.Stored
    let listener: Listener

    init(
        _ records: any RecordService, settings: FHIRServerSettings,
        newID: @escaping @Sendable () -> String
    ) {
        stored = FHIRService.Stored(FHIRService(records: records, settings: settings, newID: newID))
        listener = Listener(settings)
    }

    init(_ stored: FHIRService.Stored, of listener: Listener) {
        (self.stored, self.listener) = (stored, listener)
    }

    var service: FHIRService { _read { yield stored.service } }
    var memory: MemoryBudget { listener.memory }
    var limits: FHIRLimits { service.limits }

    private var cors: CORSPolicy { service.settings.cors }

    /// Serves a request that has reached this member from its client.
    ///
    /// - Parameters:
    ///   - loop: of the connection.
    ///   - isOverloaded: refuse it.
    func respond(
        to request: ServerRequest, from client: any FHIRConnection, on loop: (any EventLoop)?,
        isOverloaded: Bool = false
    ) async -> ServerResponse {
        let (head, updates) = (RequestHead(request), service.settings.updates)
        var refusal: String? = isOverloaded ? RecordServiceError.overloadReason : nil
        if !isOverloaded, !updates.areConfirmed, !head.describesServer,
            await !updates.awaitConfirmation()
        {
            refusal = "no quorum has confirmed this member's settings since its start"
        }
        let responder: FHIRResponder = current
        let trace: RequestTrace? = responder.beginTrace(of: head)
        let charge = MemoryCharge(to: RequestAccount(in: memory))
        defer { charge.end() }
        let context = FHIRContext {
            $0.memory = charge
            ($0.trace, $0.arrival, $0.loop) = (trace, RequestArrival(), loop)
        }
        var response: ServerResponse = await FHIRContext.$current.withValue(context) {
            if head.isSmall {
                return await responder.route(head, from: client, refusal: refusal)
            }
            return await EventLoopExecutor.leave { [refusal] in
                await responder.route(head, from: client, refusal: refusal)
            }
        }
        trace?.end(with: response, to: head, from: client)
        response.headers[.cacheControl] = Self.cacheControl
        return response
    }

    func addCommonHeaders(to response: inout ServerResponse, _ head: RequestHead, requestID: String)
    {
        response.headers[.requestID] = requestID
        response.headers[.vary] = "Accept, Accept-Encoding"
        service.settings.cors.addHeaders(to: &response.headers, for: head.fields)
    }

    /// Serves a request for this responder's base.
    ///
    /// - Parameter facade: the one under whose mount the path is.
    func serve(_ head: RequestHead, _ facade: MountedFacade?, from client: any FHIRConnection) async
        -> ServerResponse
    {
        if service.db.runsViewsOnReadThreads { return await measure(head, facade, client) }
        return await EventLoopExecutor.leave { await measure(head, facade, client) }
    }

    private func measure(
        _ head: RequestHead, _ facade: MountedFacade?, _ client: any FHIRConnection
    ) async -> ServerResponse {
        let requestID = head.requestID ?? randomResourceID()
        var upload = Upload(head, from: client)
        var response: ServerResponse
        var interaction: FHIRInteraction?
        let (metrics, start) = (service.settings.metrics, NIODeadline.now())
        metrics.inFlight.add()
        defer { metrics.inFlight.add(-1) }
        var facadeOperation: String?
        if let facade {
            (response, facadeOperation) = await serve(facade, head, &upload, requestID: requestID)
        } else {
            response = await serveBase(head, &upload, requestID: requestID, &interaction)
        }
        if facadeOperation != nil || interaction == .expunge, head.fields.contains(.provenance) {
            response.headers.append(
                .warning, #"299 - "This operation does not store X-Provenance""#)
        }
        upload.conclude(&response)
        let (status, duration) = (response.status, NIODeadline.now() - start)
        if let facadeOperation {
            metrics.record(facadeOperation: facadeOperation, status: status, duration: duration)
        } else {
            metrics.record(interaction, status: status, duration: duration)
        }
        RequestTrace.current?.note {
            $0.operation = facadeOperation ?? interaction?.rawValue ?? $0.operation
            $0.keyspace = service.db.mount
        }
        addCommonHeaders(to: &response, head, requestID: requestID)
        return response
    }

    /// Serves a request outside the facades.
    ///
    /// - Parameter interaction: set if the request names one.
    private func serveBase(
        _ head: RequestHead, _ upload: inout Upload, requestID: String,
        _ interaction: inout FHIRInteraction?
    ) async -> ServerResponse {
        let client = upload.client
        var encoder = ResponseEncoder(head)
        do throws(FHIRFailure) {
            if let preflight = try cors.preflight(head) { return preflight }
            let parsed = Result { () throws(FHIRFailure) -> FHIRRequest in
                if upload.expectation == .unsupported {
                    throw FHIRFailure(
                        417, .notSupported, "Not done: \(HTTPExpectation.unsupportedMessage)")
                }
                let target = try head.target()
                encoder.apply(target.query)
                try head.checkEncoding()
                return try parse(head, target, base: try baseURL(head, client))
            }
            interaction = try? parsed.get().interaction
            // A malformed request needs credentials too, so that it is throttled and logged.
            let peer = client.peer
            let admitted = try await admit(try? parsed.get(), head, peer, requestID)
            let valid = try parsed.get()
            let caller = FHIRCaller(
                peer: peer, requestID: requestID, admission: admitted.service.audit?.admission)
            let isBrief: Bool = valid.isOfOneResource || valid.isPlainSearchOfRecord
            return await caller.run {
                await EventLoopExecutor.leave(unless: isBrief) {
                    await admitted.audited(valid, head, &upload, &encoder)
                }
            }
        } catch {
            return encoder.response(error)
        }
    }

    /// A responder that acts for the request's caller, with the request's own validation budgets.
    ///
    /// - Parameter request: nil if it is malformed.
    func admit(
        _ request: FHIRRequest?, _ head: RequestHead, _ peer: SocketAddress?, _ requestID: String
    ) async throws(FHIRFailure) -> FHIRResponder {
        var admitted: FHIRService = service
        admitted.db = admitted.db.withValidationBudgets
        if let gatekeeper = admitted.db.gatekeeper, request?.requirement != .isPublic {
            admitted.db = try await admitted.db.admitting(
                Self.admissionRequest(request, head, peer, requestID), through: gatekeeper,
                findsPatient: request != nil)
        }
        return FHIRResponder(FHIRService.Stored(admitted), of: listener)
    }

    static func admissionRequest(
        _ request: FHIRRequest?, _ head: RequestHead, _ peer: SocketAddress?, _ requestID: String
    ) -> FHIRAdmissionRequest {
        var asked = head.admissionRequest(peer: peer, requestID: requestID)
        if let request {
            asked.patients = { PatientClues(request).ids.sorted() }
        } else {
            asked.patients = { PatientClues(target: try? head.target()).ids.sorted() }
        }
        asked.emergencyReason = head.fields[.emergencyReason]
        asked.statedRole = head.fields[.sessionRole]
        asked.statedOrganisation = head.fields[.endUserOrganisation]
        asked.isProxied = head.isProxied
        asked.isConsole = head.fields.contains(.console)
        return asked
    }

    /// The response, after the request's audit events have been recorded.
    private func audited(
        _ request: FHIRRequest, _ head: RequestHead, _ upload: inout Upload,
        _ encoder: inout ResponseEncoder
    ) async -> ServerResponse {
        let response: ServerResponse
        do throws(FHIRFailure) {
            // Before the body is received. `perform` repeats both, with the body and for the entries of a bundle.
            service.audit?.noteRequest(request)
            try service.access.authorize(request)
            response = try await answer(request, head, &upload, &encoder)
        } catch {
            service.audit?.noteFailure(error, of: request)
            response = encoder.response(error)
        }
        let withheld = await service.audit?.flush(request, status: response.status)
        return withheld.map { encoder.response($0) } ?? response
    }

    func baseURL(_ head: RequestHead, _ client: any FHIRConnection) throws(FHIRFailure) -> String {
        if let configured = service.db.configuredURL { return configured }
        return try BaseURL.of(
            head.request, isSecure: client.isSecure, mount: service.db.mount)
    }

    /// The request without its body.
    private func parse(
        _ head: RequestHead, _ target: RequestHead.Target, base: String
    ) throws(FHIRFailure) -> FHIRRequest {
        guard target.path.first == service.db.mount else {
            let others = service.settings.facades.map(\.mount).joined(separator: ", ")
            throw FHIRFailure(
                404, .notFound,
                "The FHIR service is at /\(service.db.mount)"
                    + (others.isEmpty ? "" : "; other APIs are at \(others)"))
        }
        let route = try FHIRRoute(Array(target.path.dropFirst()))
        guard let method = head.method, route.allowedMethods.contains(method) else {
            throw route.methodFailure(head.methodName)
        }
        var request = FHIRRequest(
            method: method, route: route, query: target.query, base: base)
        request.ifMatch = head.fields[.ifMatch]
        request.ifNoneMatch = head.fields[.ifNoneMatch]
        if case .operation = request.route { request.acceptLanguage = head.fields[.acceptLanguage] }
        request.ifNoneExist = head.fields[.ifNoneExist]
        // RFC 9110 §13.1.3 has a value that is not a date ignored.
        request.ifModifiedSince = head.fields[.ifModifiedSince].flatMap(HTTPDate.parse)
        request.prefer = Preferences(header: head.fields[.prefer] ?? "")
        if route.givesTable {
            request.acceptedTable = TableAcceptance(head.fields[.accept])
            if let text = head.fields[.pseudonymKey] {
                request.pseudonymKey = try PseudonymKey(text)
            }
        }
        if method != .get { request.mergeOverride = head.fields[.mergeOverride] }
        if method != .get, let text = head.fields[.provenance] {
            let resource = Result { () throws(FHIRFailure) in try RequestHead.provenance(text) }
            request.provenance = SentProvenance(resource, isRequired: request.prefer.isStrict)
        }
        return request
    }

    private func answer(
        _ request: FHIRRequest, _ head: RequestHead, _ upload: inout Upload,
        _ encoder: inout ResponseEncoder
    ) async throws(FHIRFailure) -> ServerResponse {
        let (method, route) = (request.method, request.route)
        try encoder.checkAcceptable(request)
        let charge: MemoryCharge? = MemoryCharge.current
        defer { charge?.release() }
        var body: ReceivedBody?
        if method == .put || method == .patch
            || method == .post && (head.hasBody || !route.allowsEmptyBody)
        {
            body = try await ReceivedBody(of: request, head, from: &upload, db: service.db)
        }

        let client = upload.client
        let response: ServerResponse
        do throws(FHIRFailure) {
            var request = request
            try body?.decode(into: &request)
            if case .form = request.body {
                encoder.apply(request.parameters)
                try encoder.checkAcceptable(request)
            }
            request.takesStoredText = encoder.takesStoredText(request)
            let answer = try await service.perform(request, from: client)
            body = nil
            if let resource = answer.body,
                !answer.documents.isEmpty || encoder.sendsContent(of: resource, to: request)
            {
                // The response may wait long for the bucket or the client.
                request.body = .none
                return try await EventLoopExecutor.leave { [encoder] () throws(FHIRFailure) in
                    try await download(answer, resource, to: request, head, encoder, client: client)
                }
            }
            response = try await EventLoopExecutor.leave(
                unless: answer.bytesRead <= EventLoopExecutor.briefBytesMax
            ) { () throws(FHIRFailure) in
                try encoder.response(answer, to: request, memory: memory, client: client)
            }
        } catch {
            // After a 5xx, the write may have been applied.
            if error.status < 500 { body?.discard() }
            throw error
        }
        charge?.release()
        // The response to a write is the only record of its outcome, so it is never dropped.
        return try response.reserved(
            in: memory, client: client, mayDrop: method == .get || route.isSearchByPost)
    }
}

extension FHIRRequest {
    /// Of the names and values of a search that starts on its event loop.
    private static let briefQueryBytesMax: Int = 1 << 10

    /// A search of one type by patient, without modifiers, chains, totals or includes. The work of those is not bounded by
    /// the rows that a brief view may read.
    var isPlainSearchOfRecord: Bool {
        guard method == .get, case .type = route else { return false }
        var (bytes, namesPatient): (Int, Bool) = (0, false)
        for item in query {
            let name: String = item.name
            bytes += name.utf8.count + item.value.utf8.count
            if name == "patient" || name == "subject" { namesPatient = true }
            let isPlain: Bool = name.utf8.allSatisfy {
                $0 != UInt8(ascii: "_") && $0 != UInt8(ascii: ":") && $0 != UInt8(ascii: ".")
            }
            guard isPlain || name == "_sort" || name == "_count" || name == "_format" else {
                return false
            }
        }
        return namesPatient && bytes <= Self.briefQueryBytesMax
    }

    /// A read, vread, update or unconditional create.
    fileprivate var isOfOneResource: Bool {
        switch route {
        case .instance: method == .get || method == .put
        case .version: true
        case .type: method == .post && ifNoneExist == nil
        default: false
        }
    }
}
