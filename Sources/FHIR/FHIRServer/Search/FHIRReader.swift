import AccessModel
import JSON
import NIOCore
import ResourceLimits

/// The FHIR interactions that only read, in JSON, for a server other than the FHIR port. It admits, confines and
/// audits requests as that port does. It runs no `$operation`, because some of them start work with a GET.
package struct FHIRReader: Sendable {
    package struct Response: Sendable {
        package var status: Int
        /// A resource, which is an OperationOutcome if the request failed.
        package var body: [UInt8]
        package var retryAfterSeconds: Int?
    }

    /// Further requests wait, and beyond `waitersMax` they get 503.
    private static let concurrentRequestsMax = 4
    private static let waitersMax = 64

    private let service: FHIRService
    private let gatekeeper: any FHIRGatekeeper
    private let base: String
    private let gate = AdmissionGate(capacity: concurrentRequestsMax, waitersMax: waitersMax)

    /// - Parameter base: what links start with, unless the settings have a base URL.
    package init(
        records: any RecordService, settings: FHIRServerSettings, gatekeeper: any FHIRGatekeeper,
        base: String
    ) {
        var settings = settings
        // Parsed JSON takes several times the bytes of its text, so all pages in flight get a quarter of the budget.
        settings.limits.pageBytesMax = min(
            settings.limits.pageBytesMax,
            settings.memory.limitBytes / 4 / Self.concurrentRequestsMax)
        service = FHIRService(records: records, settings: settings, newID: randomResourceID)
        self.gatekeeper = gatekeeper
        self.base = settings.baseURL ?? base
    }

    /// Every request needs credentials, even for `metadata`. Cancelling the task ends a search.
    ///
    /// - Parameter target: the path below the base and the query, percent-encoded: `Patient?name=ada`.
    package func get(_ target: String, authorization: String?, peer: SocketAddress?) async
        -> Response
    {
        let requestID = randomResourceID()
        do {
            let service = try await service.admitting(
                FHIRAdmissionRequest(
                    authorization: authorization, peer: peer, requestID: requestID, method: "GET",
                    path: String(target.prefix { $0 != "?" }), declaredBodyBytes: 0),
                through: gatekeeper, findsPatient: true)
            let caller = FHIRCaller(
                peer: peer, requestID: requestID, admission: service.audit?.admission)
            return await FHIRCaller.$current.withValue(caller) { await audited(target, service) }
        } catch {
            return Response(error)
        }
    }

    private func audited(_ target: String, _ service: FHIRService) async -> Response {
        let request: FHIRRequest
        do { request = try parse(target) } catch { return Response(error) }
        var response = Response(
            FHIRFailure(
                503, .throttled, "Not done: more than \(Self.waitersMax) requests are waiting",
                retryAfterSeconds: 1))
        _ = await gate.withAdmission(weight: 1) {
            // The HTTP server reserves the response once it has it.
            let memory = service.settings.memory
            let page = MemoryReservation(.processing, in: memory)
            defer { page.forceResize(to: 0) }
            do throws(FHIRFailure) {
                guard page.resize(to: service.limits.pageBytesMax) else {
                    throw FHIRFailure(
                        503, .throttled, "Not done: \(memory.exhaustedMessage)",
                        retryAfterSeconds: 1)
                }
                let answer = try await service.perform(request)
                response = Response(status: answer.status, body: answer.body?.serialized() ?? [])
            } catch {
                service.audit?.noteFailure(error, of: request)
                response = Response(error)
            }
        }
        let withheld = await service.audit?.flush(request, status: response.status)
        return withheld.map { Response($0) } ?? response
    }

    private func parse(_ text: String) throws(FHIRFailure) -> FHIRRequest {
        let target = try RequestTarget(text)
        let route = try FHIRRoute(target.path)
        switch route {
        case .base, .metadata, .type, .compartment, .history, .instance, .version: break
        case .operation, .search, .smartConfiguration:
            throw FHIRFailure(
                403, .notSupported,
                "Only read, vread, search, history and metadata are served here. Use the FHIR port")
        }
        for item in target.query
        where item.name == "_format" && ResourceFormat(parameter: item.value) != .json {
            throw FHIRFailure(406, .notSupported, "Only JSON is served here. Use the FHIR port")
        }
        var request = FHIRRequest(method: .get, route: route, query: target.query, base: base)
        // A person who mistypes a parameter must not take the unfiltered result for the matches.
        request.prefer.isStrict = true
        return request
    }
}

extension FHIRReader.Response {
    fileprivate init(_ failure: FHIRFailure) {
        self.init(
            status: failure.status, body: failure.operationOutcome.serialized(),
            retryAfterSeconds: failure.retryAfterSeconds)
    }
}
