import RPC
import FHIRDatabase
import JSON
import NIOCore
import Telemetry

extension FHIRResponder {
    /// nil if requests are neither logged nor traced.
    func beginTrace(of head: RequestHead) -> RequestTrace? {
        service.settings.monitor?.begin(
            parent: head.fields[.traceparent].flatMap(TraceContext.init))
    }
}

extension RequestTrace {
    func end(with response: ServerResponse, to head: RequestHead, from client: any FHIRConnection) {
        let outcome: RequestSummary.Outcome =
            switch response.status {
            case ..<400, 404, 410: .served
            case 429, 500...: .serverError
            default: .clientError
            }
        end(outcome) { summary in
            let method = head.method?.rawValue ?? "HTTP"
            summary.operation =
                "FHIR/" + (summary.operation == "unknown" ? method : summary.operation)
            summary.resourceType = head.typeName
            summary.requestID = response.headers[.requestID]
            summary.address = client.peer?.ipAddress
            return .http(response.status)
        }
    }
}

extension FHIRFailure {
    /// Only the diagnostics of an outage are logged. The others can quote the request or name a patient.
    func noteAsCause() {
        RequestTrace.current?.note {
            $0.cause = [503, 504, 507].contains(status) ? diagnostics : code.rawValue
            // These diagnostics name a resource.
            if status == 503, code == .noStore { $0.cause = "the document bucket is unavailable" }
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
