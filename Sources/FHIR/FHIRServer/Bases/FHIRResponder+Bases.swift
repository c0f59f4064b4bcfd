import FHIRDatabase
import HTTPTypes
import Hummingbird
import Telemetry

extension FHIRResponder {
    /// A responder for the same listener and another base.
    func serving(_ base: FHIRBase) -> FHIRResponder {
        var responder = self
        responder.service = FHIRService(
            records: base.records, settings: service.settings.of(base), newID: service.db.newID)
        return responder
    }

    /// Serves the request from this member's replica of its base, or forwards it.
    func route(
        _ request: Request, among bases: any FHIRBaseDirectory, from client: any FHIRConnection
    ) async -> Response {
        let (head, start) = (RequestHead(request.head), ContinuousClock.now)
        var upload = Upload(request, from: client)
        let name = service.settings.baseName(of: head)
        var failure = FHIRFailure(.unavailable(reason: "no member serves the base /\(name)"))
        do throws(FHIRFailure) {
            // If no member takes the request, the replicas may have moved, or the keyspace may be gone.
            for confirming in [false, true] {
                switch await bases.locate(name, confirming: confirming) {
                case .here(let base):
                    return await serving(base).respond(to: request, from: client)
                case .elsewhere(let members):
                    // A member of release 0.3.0 would not check it.
                    try head.checkEncoding()
                    var forwarded = request.head
                    if let trace = RequestTrace.current {
                        trace.note { ($0.keyspace, $0.isForwarded) = (name, true) }
                        forwarded.headerFields[.traceparent] = trace.context.header
                    }
                    let forwarder = RequestForwarder(forwarded, limits: limits, memory: memory)
                    if var response = try await forwarder.send(&upload, toOneOf: members) {
                        upload.conclude(&response, to: head)
                        return response
                    }
                case .unknown where service.settings.facades.contains { head.isUnder($0.mount) }:
                    // 404 would say that the patient or pointer does not exist.
                    throw FHIRFailure(
                        .unavailable(
                            reason: "this API is bound to the base \(name), which does not exist"))
                case .unknown:
                    if let description = openAPIResponse(
                        to: request, from: client, namesNoBase: true)
                    {
                        return description
                    }
                    throw FHIRFailure(
                        404, .notFound,
                        "There is no FHIR base at this path. `spinectl keyspace list` shows the keyspaces named fhir-NAME"
                    )
                case .unavailable(let reason): throw FHIRFailure(.unavailable(reason: reason))
                }
            }
        } catch {
            failure = error
        }
        var encoder = ResponseEncoder(head)
        if let target = try? head.target() { encoder.apply(target.query) }
        let facade = service.settings.facades.first {
            head.isUnder($0.mount) && $0.base != FHIRBase.builtInName
        }
        var response =
            facade.map { encode(Self.response(of: $0, for: failure), $0, head, client: client) }
            ?? encoder.response(failure)
        upload.conclude(&response, to: head)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        service.settings.metrics.record(nil, status: failure.status, duration: .now - start)
        return response
    }
}
