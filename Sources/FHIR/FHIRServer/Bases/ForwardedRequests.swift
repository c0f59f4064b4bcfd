import struct Foundation.Data
import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits
import SwiftProtobuf
import Synchronization
import Telemetry
import WireProtocol

/// `spine.v1.FHIRForwarding`: serves the FHIR requests that other members forward. It never forwards them again.
package final class ForwardedRequests: Sendable {
    private struct Server {
        var responder: FHIRResponder
        var bases: any FHIRBaseDirectory
    }

    private let server = Mutex<Server?>(nil)

    /// It refuses requests until `open`, so that they go to other members.
    package init() {}

    /// - Parameter records: of the built-in base.
    package func open(
        records: any RecordService, settings: FHIRServerSettings, bases: any FHIRBaseDirectory
    ) {
        let responder = FHIRResponder(records, settings: settings, newID: randomResourceID)
        server.withLock { $0 = Server(responder: responder, bases: bases) }
    }

    /// nil while it is not open.
    package var bases: (any FHIRBaseDirectory)? { server.withLock { $0?.bases } }

    /// Requests in flight continue.
    package func close() { server.withLock { $0 = nil } }

    /// They trust the client's address in the request, so only members may reach them.
    package var methods: [String: RPCMethod] {
        [
            MethodPath.FHIRForwarding.exchange: .bidirectional { [self] _, writer in
                // The task is never cancelled: a write runs to its end, and is audited.
                ForwardedCall(writer) { request, call in Task { await self.serve(request, call) } }
            },
            MethodPath.FHIRForwarding.partition: .unary { [self] message, call, reply in
                let charge: MemoryCharge? = server.withLock { $0?.responder.memory }
                    .map { MemoryCharge(to: RequestAccount(in: $0)) }
                let task = Task {
                    defer { charge?.end() }
                    await FHIRContext { ($0.trace, $0.memory) = (call.trace, charge) }.run {
                        await serve(partitionCall: message, reply)
                    }
                }
                call.onCancel { task.cancel() }
            },
        ]
    }

    private func confirmedServer() async -> Server? {
        let server: Server? = server.withLock { $0 }
        return await server?.responder.service.settings.updates.awaitConfirmation() == true
            ? server : nil
    }

    private func serve(partitionCall message: ByteBuffer, _ reply: RPCReply) async {
        do {
            guard let server = await confirmedServer(),
                let bytes = try await servePartitionCall(
                    Array(RequestPart(part: message)?.body ?? Data()), among: server.bases,
                    settings: server.responder.service.settings.current.database)
            else {
                return reply.fail(RPCStatus(.notFound, "this member does not serve the partition"))
            }
            reply.succeed(ResponsePart.with { $0.body = Data(bytes) }.encodedPart)
        } catch {
            reply.fail(RPCStatus(.invalidArgument, "the call cannot be decoded: \(error)"))
        }
    }

    private func serve(_ request: ServerRequest, _ call: ForwardedCall) async {
        let arrival = RequestArrival(stated: request.headers[.arrival].flatMap { UInt64($0) })
        let head = RequestHead(request)
        guard let server = await confirmedServer(), case let common = server.responder.current,
            case let facade = common.service.facade(of: head),
            case .here(let base) = await server.bases.locate(
                facade?.base ?? head.baseName, confirming: true)
        else { return call.refuse() }
        let trace: RequestTrace? = common.beginTrace(of: head)
        let charge = MemoryCharge(to: RequestAccount(in: common.memory))
        let response: ServerResponse = await FHIRContext {
            ($0.trace, $0.arrival, $0.memory) = (trace, arrival, charge)
        }
        .run { await common.serving(base).serve(head, facade, from: call) }
        charge.end()
        trace?.end(with: response, to: head, from: call)
        await call.send(response)
    }
}
