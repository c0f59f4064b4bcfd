import AccessModel
import FHIRDatabase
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

    let settings: FHIRServerSettings
    private let mount: String

    /// - Parameter mount: what links have before the base's name, unless the settings have a base URL.
    package init(settings: FHIRServerSettings, mount: String) {
        var settings = settings
        // Parsed JSON takes several times the bytes of its text, and a browser asks for several pages at once.
        settings.limits.pageBytesMax = min(
            settings.limits.pageBytesMax,
            settings.memory.limitBytes / 16)
        self.settings = settings
        self.mount = mount
    }

    /// Every request needs credentials, even for `metadata`. Cancelling the task ends a search.
    ///
    /// - Parameters:
    ///   - target: the path below the base and the query, percent-encoded: `Patient?name=ada`.
    ///   - gatekeeper: of the base `name`.
    package func get(
        _ target: String, in name: String, among bases: any FHIRBaseDirectory,
        gatekeeper: any FHIRGatekeeper, authorization: String?, peer: SocketAddress?
    ) async -> Response {
        let requestID = randomResourceID()
        var asked = FHIRAdmissionRequest(
            authorization: authorization, peer: peer, requestID: requestID, method: "GET",
            declaredBodyBytes: 0)
        asked.isConsole = true
        do throws(FHIRFailure) {
            // If no member takes the request, the replicas may have moved, or the keyspace may be gone.
            for confirming in [false, true] {
                switch await bases.locate(name, confirming: confirming) {
                case .here(let base):
                    var service = FHIRService(
                        records: base.records, settings: settings.current.of(base),
                        newID: randomResourceID
                    )
                    service.db = try await service.db.admitting(
                        asked, through: gatekeeper, findsPatient: true)
                    let caller = FHIRCaller(
                        peer: peer, requestID: requestID, admission: service.audit?.admission)
                    return await caller.run {
                        await audited(
                            target, service, base: service.settings.baseURL ?? mount + name)
                    }
                case .elsewhere(let members):
                    // The other member would serve `metadata` to anyone.
                    if case .metadata = try parse(target, base: mount + name).route,
                        case .failure(let denial) = await gatekeeper.admit(asked)
                    {
                        throw FHIRFailure(denial)
                    }
                    let response = try await limited { () async throws(FHIRFailure) -> Response? in
                        try await forward(
                            "/\(name)/\(target)", authorization: authorization, peer: peer,
                            to: members)
                    }
                    if let response { return response }
                case .unknown: throw FHIRFailure(404, .notFound, "There is no FHIR base \(name)")
                case .unavailable(let reason): throw FHIRFailure(.unavailable(reason: reason))
                }
            }
            throw FHIRFailure(.unavailable(reason: "no member serves the base /\(name)"))
        } catch {
            return Response(error)
        }
    }

    private func audited(_ target: String, _ service: FHIRService, base: String) async -> Response {
        let request: FHIRRequest
        do { request = try parse(target, base: base) } catch { return Response(error) }
        let response: Response
        do throws(FHIRFailure) {
            response = try await limited { () async throws(FHIRFailure) -> Response in
                let answer = try await service.perform(request)
                return Response(status: answer.status, body: answer.body?.serialized() ?? [])
            }
        } catch {
            service.audit?.noteFailure(error, of: request)
            response = Response(error)
        }
        let withheld = await service.audit?.flush(request, status: response.status)
        return withheld.map { Response($0) } ?? response
    }

    /// Runs `body` with an account of its own. The HTTP server reserves the response once it has it.
    private func limited<Value>(_ body: () async throws(FHIRFailure) -> Value)
        async throws(FHIRFailure) -> Value
    {
        try await MemoryCharge.scoped(in: settings.memory, body)
    }

    private func parse(_ text: String, base: String) throws(FHIRFailure) -> FHIRRequest {
        if RequestHead.hasLostBytes(text) { throw .notUTF8("The URL") }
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
        return FHIRRequest(method: .get, route: route, query: target.query, base: base)
    }
}

extension FHIRReader.Response {
    fileprivate init(_ failure: FHIRFailure) {
        self.init(
            status: failure.status, body: failure.operationOutcome.serialized(),
            retryAfterSeconds: failure.retryAfterSeconds)
    }
}
