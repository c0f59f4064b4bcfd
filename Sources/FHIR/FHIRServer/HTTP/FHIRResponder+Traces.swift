import FHIRDatabase
import HTTPTypes
import Hummingbird
import JSON
import NIOCore
import Telemetry

extension HTTPField.Name {
    static let traceparent = Self(TraceContext.headerName)!
}

extension FHIRResponder {
    /// Logs and traces the request that `serve` responds to.
    func monitoring(
        _ request: Request, from client: any FHIRConnection, _ serve: () async -> Response
    ) async -> Response {
        guard let monitor = service.settings.monitor else { return await serve() }
        let trace = monitor.begin(parent: request.headers[.traceparent].flatMap(TraceContext.init))
        let response = await RequestTrace.$current.withValue(trace) { await serve() }
        let status = response.status.code
        let outcome: RequestSummary.Outcome =
            switch status {
            case ..<400, 404, 410: .served
            case 429, 500...: .serverError
            default: .clientError
            }
        trace.end(outcome) { summary in
            let method = RequestHead(request.head).method?.rawValue ?? "HTTP"
            summary.operation =
                "FHIR/" + (summary.operation == "unknown" ? method : summary.operation)
            summary.resourceType = RequestHead(request.head).typeName
            summary.requestID = response.headers[.requestID]
            summary.address = client.peer?.ipAddress
            return .http(status)
        }
        return response
    }
}

extension FHIRFailure {
    /// Only the diagnostics of an outage are logged. The others can quote the request or name a patient.
    func noteAsCause() {
        RequestTrace.current?.note {
            $0.cause = [503, 504, 507].contains(status) ? diagnostics : code.rawValue
        }
    }
}

extension FacadeResponse {
    /// The facade's error code, such as `INVALID_RESOURCE_ID`.
    func noteAsCause() {
        let code = body["issue"]?.array?.first?["details"]?["coding"]?.array?.first?["code"]?.string
        RequestTrace.current?.note { $0.cause = code }
    }
}
