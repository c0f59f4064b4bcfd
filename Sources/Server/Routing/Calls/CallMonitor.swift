import RPC
import StoreAPI
import Telemetry

/// Describes gRPC calls to the request log and the span exporter.
package struct CallMonitor: RPCCallMonitor {
    private let requests: RequestMonitor
    private let startsTraces: Bool

    /// - Parameter startsTraces: false on the peer port, where a call without a trace is another member's own work.
    package init(_ requests: RequestMonitor, startsTraces: Bool) {
        (self.requests, self.startsTraces) = (requests, startsTraces)
    }

    package func began(_ call: RPCCallContext) -> RequestTrace? {
        let parent = call.metadata.value(for: TraceContext.headerName).flatMap(TraceContext.init)
        return startsTraces || parent != nil ? requests.begin(parent: parent) : nil
    }

    package func ended(
        _ call: RPCCallContext, _ trace: RequestTrace, _ status: RPCStatus, isStream: Bool
    ) {
        let waits = call.path.utf8.starts(with: "/v3".utf8)  // locks and elections
        trace.end(Self.outcome(status.code), isLasting: isStream || waits) { request in
            request.operation = String(call.path.dropFirst())
            request.keyspace = request.keyspace ?? call.metadata.value(for: "spine-keyspace")
            (request.requestID, request.address) = (call.requestID, call.caller.address)
            request.cause = request.cause ?? Self.cause(status)
            return .grpc(code: status.code.rawValue, name: "\(status.code)")
        }
    }

    private static func outcome(_ code: RPCStatusCode) -> RequestSummary.Outcome {
        switch code {
        case .ok, .cancelled, .notFound: .served
        case .unknown, .deadlineExceeded, .resourceExhausted, .internalError, .unavailable,
            .dataLoss:
            .serverError
        case .invalidArgument, .alreadyExists, .permissionDenied, .failedPrecondition, .aborted,
            .outOfRange, .unimplemented, .unauthenticated:
            .clientError
        }
    }

    /// etcd's messages are fixed, and those of an outage or a limit describe the server. Any other can quote a key.
    private static func cause(_ status: RPCStatus) -> String? {
        let describesServer = [.unavailable, .deadlineExceeded, .resourceExhausted].contains(
            status.code)
        return describesServer || status.message.hasPrefix("etcdserver: ") ? status.message : nil
    }
}
