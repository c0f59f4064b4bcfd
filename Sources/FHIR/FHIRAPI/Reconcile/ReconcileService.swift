import AccessControl
import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Reconcile`, through which the recovery tools reach a base's `Database`.
package struct ReconcileService: StoreService {
    /// Without access control.
    package let store: any Store
    let access: AccessController
    let connections: @Sendable (NodeID) -> RPCClient?
    private let settings: FHIRServerSettings
    private let bases: @Sendable () -> (any FHIRBaseDirectory)?

    /// - Parameters:
    ///   - settings: of the built-in base.
    ///   - bases: nil while the FHIR layer is not running.
    package init(
        store: any Store, access: AccessController, settings: FHIRServerSettings,
        connections: @escaping @Sendable (NodeID) -> RPCClient?,
        bases: @escaping @Sendable () -> (any FHIRBaseDirectory)?
    ) {
        (self.store, self.access, self.settings, self.bases) = (store, access, settings, bases)
        self.connections = connections
    }

    var rules: any ServiceRules { settings.database.rules }

    /// For the peer port.
    package var trustedMethods: [String: RPCMethod] { ReplayedShards.trustedMethods(store) }

    package var methods: [String: RPCMethod] {
        var methods: [String: RPCMethod] = [:]
        methods[MethodPath.Reconcile.replay] = replay
        methods[MethodPath.Reconcile.revert] = revert
        methods[MethodPath.Reconcile.listHolds] = listHolds
        methods[MethodPath.Reconcile.placeHolds] = placeHolds
        methods[MethodPath.Reconcile.clearHolds] = clearHolds
        return methods
    }

    /// A method on the FHIR base that the call names.
    ///
    /// - Parameter needsKeys: the caller also needs read and write permission on the whole keyspace.
    func onBase<Request: Message, Response: Message>(
        _ type: Request.Type, needsKeys: Bool = true,
        _ handle: @escaping @Sendable (Request, Database) async throws -> Response
    ) -> RPCMethod {
        method(type, needsKeys: needsKeys) { request, context in
            try await withDatabase(context) { try await handle(request, $0) }
        }
    }

    func method<Request: Message, Response: Message>(
        _ type: Request.Type, needsKeys: Bool = true,
        _ handle: @escaping @Sendable (Request, RequestContext) async throws -> Response
    ) -> RPCMethod {
        unary(type, limits: .command()) { request, call throws(EtcdError) in
            let given = call.context(try call.writableKeyspace())
            // The task is never cancelled: a write runs to its end, and is audited.
            Task {
                do {
                    var context = given
                    context.actor = try await access.admitReconciling(
                        needsKeys: needsKeys, given)?
                        .name
                    call.succeed(try await handle(request, context))
                } catch {
                    call.fail(Self.status(of: error))
                }
            }
        }
    }

    /// No scopes and no record policy confine the database. Its writes are audited whatever the base's settings are.
    func withDatabase<Value>(
        _ context: RequestContext, _ body: (Database) async throws -> Value
    )
        async throws -> Value
    {
        guard context.keyspace.isFHIR else {
            throw EtcdError.malformed("keyspace \(context.keyspace) is not a FHIR base")
        }
        guard case .here(let base)? = await bases()?.locate(context.keyspace.name, confirming: true)
        else { throw KeyspaceRouter.notHere }
        let admission = FHIRAdmission(
            actor: context.actor, grant: .unrestricted, auditsWrites: true,
            ticket: context.actor == nil ? nil : context.ticket)
        let caller = FHIRCaller(
            peer: context.caller.socketAddress, requestID: context.requestID, admission: admission)
        let db = Database(
            records: base.directRecords, settings: settings.current.database.of(base),
            for: .server(.recovery))
        return try await caller.run {
            let audit = base.gatekeeper.map { RequestAudit($0, admission, on: db) }
            return try await db.acting(for: db.access, audit: audit).writing(
                as: Authorship(
                    author: context.actor, context.isRevert ? .revert : .direct), body)
        }
    }

    /// Clients repeat a call that ends with UNAVAILABLE.
    static func status(of error: any Error) -> EtcdError {
        switch error {
        case let error as EtcdError: error
        case let error as NodeError: EtcdError(error)
        case let failure as FHIRFailure where failure.isTransient:
            EtcdError(14, "spine: \(failure.diagnostics)")
        case let failure as FHIRFailure: .precondition(failure.diagnostics)
        default: .malformed("\(error)")
        }
    }
}

extension Caller {
    fileprivate var socketAddress: SocketAddress? {
        guard let address, let colon = address.lastIndex(of: ":"),
            let port = Int(address[colon...].dropFirst())
        else { return nil }
        return try? SocketAddress(
            ipAddress: address[..<colon].filter { $0 != "[" && $0 != "]" }, port: port)
    }
}
