import HTTPTypes
import Hummingbird
import Logging
import NIOCore
import RPC
import Synchronization
import WireProtocol

/// `spine.v1.FHIRForwarding`: serves the FHIR requests that other members forward. It never forwards them again.
package final class ForwardedRequests: Sendable {
    private struct Server {
        var responder: FHIRResponder
        var bases: any FHIRBaseDirectory
        var logger: Logger
    }

    private let server = Mutex<Server?>(nil)

    /// It refuses requests until `open`, so that they go to other members.
    package init() {}

    /// - Parameter records: of the built-in base.
    package func open(
        records: any RecordService, settings: FHIRServerSettings, bases: any FHIRBaseDirectory,
        logger: Logger
    ) {
        let responder = FHIRResponder(records, settings: settings, newID: randomResourceID)
        server.withLock { $0 = Server(responder: responder, bases: bases, logger: logger) }
    }

    /// Requests in flight continue.
    package func close() { server.withLock { $0 = nil } }

    /// They trust the client's address in the request, so only members may reach them.
    package var methods: [String: RPCMethod] {
        [
            MethodPath.FHIRForwarding.exchange: .bidirectional { [self] _, writer in
                // The task is never cancelled: a write runs to its end, and is audited.
                ForwardedCall(writer) { request, call in Task { await self.serve(request, call) } }
            }
        ]
    }

    private func serve(_ request: Request, _ call: ForwardedCall) async {
        let name = RequestHead(request.head).baseName
        guard let server = server.withLock({ $0 }),
            case .here(let base) = await server.bases.locate(name, confirming: true)
        else { return call.refuse() }
        await call.send(
            await server.responder.serving(base).respond(
                to: request, from: call, logger: server.logger))
    }
}
