import NIOCore
import RPC
import RecordModel
import StoreAPI
import Telemetry
import WireProtocol

/// Describes gRPC calls to the request log and the span exporter.
package struct CallMonitor: RPCCallMonitor {
    private let requests: RequestMonitor
    private let store: any Store
    private let startsTraces: Bool

    /// - Parameter startsTraces: false on the peer port, where a call without a trace is another member's own work.
    package init(_ requests: RequestMonitor, store: any Store, startsTraces: Bool) {
        (self.requests, self.store, self.startsTraces) = (requests, store, startsTraces)
    }

    package func began(_ call: RPCCallContext) -> RequestTrace? {
        let parent = call.metadata.traceParent
        return startsTraces || parent != nil ? requests.begin(parent: parent) : nil
    }

    package func ended(
        _ call: RPCCallContext, _ trace: RequestTrace, _ status: RPCStatus, isStream: Bool
    ) {
        let waits = call.path.utf8.starts(with: "/v3".utf8)  // locks and elections
        trace.end(status.outcome, isLasting: isStream || waits) { request in
            request.operation =
                call.instruction(.admitOnly) == nil
                ? String(call.path.dropFirst()) : "permission check"
            // A name that no keyspace has may be anything, such as a key in the wrong place.
            if let name = call.metadata.value(for: "spine-keyspace") {
                if let keyspace = KeyspaceID(nameOrShard: name),
                    store.location(of: keyspace) != .unknown || store.shards(of: keyspace) != nil
                {
                    request.keyspace = name
                } else if status.outcome == .clientError {
                    request.cause = request.cause ?? "unknown keyspace"
                }
            }
            return status.describe(&request, RequestContext(call, keyspace: .system))
        }
    }
}

extension RequestContext {
    /// Logs a get or a write of a pipeline as a request of its own.
    package func log(_ result: Spine_V1_PipelineResult.OneOf_Result?, since start: NIODeadline) {
        guard let trace else { return }
        var status = RPCStatus.ok
        if case .error(let error) = result {
            status = RPCStatus(RPCStatusCode(rawValue: Int(error.code)) ?? .unknown, error.message)
        }
        trace.logOperation(status.outcome, since: start) { request in
            (request.operation, request.keyspace) = ("pipelined operation", keyspace.name)
            return status.describe(&request, self)
        }
    }
}

extension RPCStatus {
    fileprivate var outcome: RequestSummary.Outcome {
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

    fileprivate func describe(_ request: inout RequestSummary, _ context: RequestContext)
        -> RequestSummary.Status
    {
        (request.requestID, request.address) = (context.requestID, context.caller.address)
        // etcd's messages are fixed, and those of an outage or a limit describe the server. Any other can quote a key.
        if [.unavailable, .deadlineExceeded, .resourceExhausted].contains(code)
            || message.hasPrefix("etcdserver: ")
        {
            request.cause = message
        }
        return .grpc(code: code.rawValue, name: "\(code)")
    }
}
