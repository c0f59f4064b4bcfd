import NIOCore
import RPC
import FHIRDatabase
import Telemetry

extension FHIRResponder {
    /// A responder for the same listener and another base.
    func serving(_ base: FHIRBase) -> FHIRResponder {
        FHIRResponder(service.serving(base, for: listener), of: listener)
    }

    /// Serves the request from this member's replica of its base, or forwards it.
    ///
    /// - Parameter refusal: why the member is unavailable.
    func route(_ head: RequestHead, from client: any FHIRConnection, refusal: String?) async
        -> ServerResponse
    {
        if let rejection = rejectionByOrigin(of: head, from: client) { return rejection }
        if let description = openAPIResponse(to: head, from: client) { return description }
        let facade: MountedFacade? = service.facade(of: head)
        let (name, start) = (facade?.base ?? head.baseName, NIODeadline.now())
        var upload = Upload(head, from: client)
        let failure: FHIRFailure
        do throws(FHIRFailure) {
            if let refusal { throw FHIRFailure(.unavailable(reason: refusal)) }
            guard let bases = service.db.bases else {
                return await serve(head, facade, from: client)
            }
            // If no member takes the request, the replicas may have moved, or the keyspace may be gone.
            for confirming in [false, true] {
                switch await bases.locate(name, confirming: confirming) {
                case .here(let base):
                    return await serving(base).serve(head, facade, from: client)
                case .elsewhere(let members):
                    var forwarded = head.request
                    if let trace = RequestTrace.current {
                        trace.note { ($0.keyspace, $0.isForwarded) = (name, true) }
                        forwarded.headers[.traceparent] = trace.context.header
                    }
                    let forwarder = RequestForwarder(forwarded, limits: limits, memory: memory)
                    if var response = try await forwarder.send(&upload, toOneOf: members) {
                        upload.conclude(&response)
                        return response
                    }
                case .unknown where facade != nil:
                    // 404 would say that the patient or pointer does not exist.
                    throw FHIRFailure(
                        .unavailable(
                            reason: "this API is bound to the base \(name), which does not exist"))
                case .unknown:
                    if let description = openAPIResponse(
                        to: head, from: client, namesNoBase: true)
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
            throw FHIRFailure(.unavailable(reason: "no member serves the base /\(name)"))
        } catch {
            failure = error
        }
        var encoder = ResponseEncoder(head)
        if let target = try? head.target() { encoder.apply(target.query) }
        let bound: MountedFacade? =
            name == FHIRBase.builtInName && refusal != RecordServiceError.overloadReason
            ? nil : facade
        var response =
            bound.map {
                encode(Self.response(of: $0.facade, for: failure), $0, head, client: client)
            }
            ?? encoder.response(failure)
        upload.conclude(&response)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        service.settings.metrics.record(nil, status: failure.status, duration: .now() - start)
        return response
    }
}
