import Consensus
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI

/// What the client port answers over HTTP/1.1: `/health`, `/livez`, `/readyz`, `/version`, `/metrics`, and by
/// `gateway` etcd's services in JSON, as etcd does.
package struct HTTPStatusService: Sendable {
    let store: any Store
    let gateway: JSONGateway?
    /// nil for a listener that the operator has opened for metrics.
    let origins: OriginPolicy?
    let servesClients: @Sendable () -> Bool
    let isShuttingDown: @Sendable () -> Bool
    let catchUp = ReplicaCatchUp()

    /// - Parameter servesClients: whether the clients' ports are open: a member is not ready before.
    /// - Parameter isShuttingDown: whether they are about to close.
    package init(
        store: any Store, gateway: JSONGateway? = nil, origins: OriginPolicy? = nil,
        servesClients: @escaping @Sendable () -> Bool = { true },
        isShuttingDown: @escaping @Sendable () -> Bool = { false }
    ) {
        self.store = store
        self.gateway = gateway
        self.origins = origins
        self.servesClients = servesClients
        self.isShuttingDown = isShuttingDown
    }

    package var handler: HTTP1Handler {
        { request, respond in
            if let gateway, gateway.answer(request, respond) { return }
            guard request.method == "GET" || request.method == "HEAD" else {
                var response = HTTP1Response(
                    status: 405, contentType: "text/plain",
                    "Method Not Allowed: use GET or HEAD here; gRPC needs HTTP/2\n")
                response.headers.append(("allow", "GET, HEAD"))
                return respond(response)
            }
            let context = RequestContext(request.origin, keyspace: .system)
            if let probe = Probe(path: request.path) {
                return answer(probe, request.query, context, respond)
            }
            if request.path == "/health" { return health(request.query, context, respond) }
            if let objection = origins?.objection(to: OriginPolicy.Request(request)) {
                return respond(
                    HTTP1Response(
                        status: objection.httpStatus, contentType: "text/plain",
                        objection.message + "\n"))
            }
            switch request.path {
            case "/version":
                let version = EtcdService.version
                respond(
                    HTTP1Response(
                        status: 200, contentType: "application/json",
                        "{\"etcdserver\":\"\(version)\",\"etcdcluster\":\"\(version)\"}"))
            case "/metrics":
                Task {
                    respond(
                        HTTP1Response(
                            status: 200, contentType: "text/plain; version=0.0.4; charset=utf-8",
                            store.metrics(context)))
                }
            case "/measure/idle-group" where store.idleGroups > 0:
                confirmIdleGroup(request.query, context, respond)
            default:
                respond(
                    HTTP1Response(
                        status: 404, contentType: "text/plain",
                        "404 page not found; this port serves /health, /livez, /readyz, /version, "
                            + "/metrics and gRPC\n"))
            }
        }
    }

    /// `?N`: answers when the Nth group without records has confirmed its leadership, as for a read.
    private func confirmIdleGroup(
        _ query: String?, _ context: RequestContext,
        _ respond: @escaping @Sendable (HTTP1Response) -> Void
    ) {
        guard let number = query.flatMap({ UInt32($0) }), number < store.idleGroups else {
            return respond(
                HTTP1Response(
                    status: 400, contentType: "text/plain",
                    "the query must be a group number, from ?0 to ?\(store.idleGroups - 1)\n"))
        }
        store.confirmIdleGroup(number, context) { result in
            switch result {
            case .success:
                respond(HTTP1Response(status: 200, contentType: "text/plain", "confirmed\n"))
            case .failure(let error):
                respond(
                    HTTP1Response(
                        status: 503, contentType: "text/plain", Self.reason(error) + "\n"))
            }
        }
    }

}
