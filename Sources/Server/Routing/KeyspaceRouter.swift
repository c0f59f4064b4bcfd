import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Sends each call for a keyspace to a member that has a replica of it (docs/operations/keyspaces.md).
///
/// It stands before access control: the member that serves the call authenticates, throttles and audits it.
package struct KeyspaceRouter: Sendable {
    /// A connection to another member's forwarding server; nil if the member is not known. Ask again for each call:
    /// the route changes when a link is cut.
    package typealias Connections = @Sendable (NodeID, _ isLasting: Bool) -> RPCClient?

    enum Scope {
        /// Any replica of the keyspace can serve it.
        case keyspace
        /// The same, but every member serves it for a partitioned FHIR base.
        case base
        /// As `keyspace` if it names one. Otherwise it is about the cluster.
        case named
        /// It is about this member's own replica.
        case replica
        /// The same, but a storage member reports on `system` in place of a built-in keyspace.
        case status
        /// The keyspace, if it names one, only has to exist.
        case cluster
        /// A step of a restore, whose message names the keyspace.
        case restore
        /// It needs replicas of the built-in keyspaces, whatever keyspace it names.
        case backup
    }

    enum Route: Sendable {
        case local
        case remote([RPCClient])
        case sharded(ShardedCall)
        case refused(EtcdError)
    }

    /// The response of a member that was sent a call for a replica that it does not serve. Nothing has been done.
    package static let notHere = EtcdError.notApplied(
        "this member serves no replica of the keyspace", cause: .noReplica)

    /// Without access control.
    private let store: any Store
    private let connections: Connections?
    private let confirmations = Confirmations()

    /// - Parameter connections: nil for the server that takes forwarded calls, which are never forwarded again.
    package init(store: any Store, connections: Connections?) {
        self.store = store
        self.connections = connections
    }

    package func routing(_ methods: [String: RPCMethod]) -> [String: RPCMethod] {
        var routed = methods
        for (path, method) in methods {
            if let scope = Self.scope(of: path) { routed[path] = wrap(method, scope) }
        }
        return routed
    }

    /// nil for a method that is served without a look at its keyspace.
    private static func scope(of path: String) -> Scope? {
        let services = [
            "/etcdserverpb.KV/", "/etcdserverpb.Watch/", "/etcdserverpb.Lease/", "/v3lockpb.Lock/",
            "/v3electionpb.Election/", "/spine.v1.Records/", "/spine.v1.Transfer/",
        ]
        if services.contains(where: path.hasPrefix) || path.hasPrefix(MethodPath.trusted("/")) {
            return .keyspace
        }
        if path.hasPrefix("/spine.v1.Reconcile/") { return .base }
        if path.hasPrefix("/spine.v1.Backup/") || path == MethodPath.Recovery.createSnapshot {
            return .backup
        }
        if path.hasPrefix("/spine.v1.Recovery/") { return .restore }
        switch path {
        case MethodPath.Maintenance.snapshot: return .keyspace
        case MethodPath.Settings.restore: return .backup
        case MethodPath.Cluster.memberList: return .named
        case MethodPath.Maintenance.hash, MethodPath.Maintenance.hashKV,
            MethodPath.Maintenance.moveLeader:
            return .replica
        case MethodPath.Maintenance.status: return .status
        // Creation asks whether the cluster was restored, and deletion waits for the archive.
        case MethodPath.Keyspaces.create, MethodPath.Keyspaces.createSplit,
            MethodPath.Keyspaces.delete:
            return .backup
        // A permission outlives its keyspace, and must still be shown and revoked.
        case MethodPath.Auth.roleGet, MethodPath.Auth.roleRevokePermission: return nil
        case _ where MethodPath.reflection.contains(path): return nil
        default: return path.hasPrefix("/spine.v1.Keyspaces/") ? nil : .cluster
        }
    }

    private static func isLasting(_ path: String) -> Bool {
        ["/Watch", "/LeaseKeepAlive", "/Feed", "/Pipeline", "/Lock", "/Campaign", "/Observe"]
            .contains(where: path.hasSuffix)
    }

    private func wrap(_ method: RPCMethod, _ scope: Scope) -> RPCMethod {
        switch method {
        case .unary(let handle):
            .unary { message, call, reply in
                guard let keyspace = toRoute(call, message, scope) else {
                    return handle(message, call, reply)
                }
                route(call, keyspace, scope) { route in
                    switch route {
                    case .local: handle(message, call, reply)
                    case .sharded(let sharded): sharded.unary(message, reply)
                    case .refused(let error): reply.fail(RPCStatus(error))
                    case .remote(let members):
                        Relay(call, keyspace, to: members).unary(message, reply)
                    }
                }
            }
        case .serverStreaming(let handle):
            .serverStreaming { message, call, writer in
                guard let keyspace = toRoute(call, message, scope) else {
                    return handle(message, call, writer)
                }
                route(call, keyspace, scope) { route in
                    switch route {
                    case .local: handle(message, call, writer)
                    case .sharded(let sharded): writer.finish(RPCStatus(sharded.unsupported))
                    case .refused(let error): writer.finish(RPCStatus(error))
                    case .remote(let members):
                        Relay(call, keyspace, to: members).stream(message, writer)
                    }
                }
            }
        case .bidirectional(let start):
            .bidirectional { call, writer in
                guard let keyspace = toRoute(call, nil, scope) else { return start(call, writer) }
                let deferred = DeferredStream(writer)
                route(call, keyspace, scope) { route in
                    deferred.begin {
                        switch route {
                        case .local: start(call, writer)
                        case .sharded(let sharded): sharded.bidirectional(writer)
                        case .refused(let error): RefusedStream(error, writer)
                        case .remote(let members):
                            Relay(call, keyspace, to: members).bidirectional(writer)
                        }
                    }
                }
                return deferred
            }
        }
    }

    /// The call's keyspace; nil if this member serves the call at once, as it does nearly all. The method reports a
    /// name that no keyspace can have.
    private func toRoute(_ call: RPCCallContext, _ message: ByteBuffer?, _ scope: Scope)
        -> KeyspaceID?
    {
        if call.instruction(.admitOnly) != nil, call.path == MethodPath.Records.retention {
            return nil
        }
        let keyspace: KeyspaceID? =
            switch scope {
            case .keyspace, .base, .replica: try? call.metadata.keyspace()
            case .status, .cluster:
                (try? call.metadata.keyspace()).flatMap { $0.isPlaced ? $0 : nil }
            case .named: call.metadata.value(for: "spine-keyspace").flatMap(KeyspaceID.init(name:))
            case .restore: message.flatMap(Self.restoredKeyspace)
            case .backup: .default
            }
        let located = keyspace.map { RequestContext(call, keyspace: $0).located }
        return located.flatMap {
            store.location(of: $0) == .here && Self.partition(of: $0, in: call) == nil ? nil : $0
        }
    }

    /// The partition that a client has named.
    private static func partition(of keyspace: KeyspaceID, in call: RPCCallContext) -> String? {
        keyspace.isFHIR && !keyspace.isShard ? call.metadata.value(for: "spine-partition") : nil
    }

    /// Every message of a restore has the keyspace as field 1.
    private static func restoredKeyspace(_ message: ByteBuffer) -> KeyspaceID? {
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        let request = try? Spine_V1_RestoreStatusRequest(
            serializedBytes: Array(message.readableBytesView), options: options)
        return request.flatMap { KeyspaceID(nameOrShard: $0.keyspace) }
    }

    /// Completes on the call's event loop, but never within this function.
    private func route(
        _ call: RPCCallContext, _ keyspace: KeyspaceID, _ scope: Scope,
        _ completion: @escaping @Sendable (Route) -> Void
    ) {
        if let route = shardedRoute(call, keyspace, scope) {
            return call.eventLoop.execute { completion(route) }
        }
        let known = store.location(of: keyspace)
        if case .elsewhere(let nodes) = known, connections != nil, !nodes.isEmpty {
            let route = route(to: known, keyspace, scope, call.path)
            return call.eventLoop.execute { completion(route) }
        }
        // This member may not have applied the keyspace's creation, or the last move, yet.
        guard store.takesReads, confirmations.begin() else {
            return call.eventLoop.execute { completion(.refused(.tooManyRequests)) }
        }
        Task {
            let route = await confirmedRoute(keyspace, scope, call)
            confirmations.end()
            call.eventLoop.execute { completion(route) }
        }
    }

    private func confirmedRoute(_ keyspace: KeyspaceID, _ scope: Scope, _ call: RPCCallContext)
        async -> Route
    {
        let context = RequestContext(call, keyspace: .system)
        let report: KeyspaceReport
        switch await store.keyspaces(linearizable: true, context) {
        case .failure: return .refused(.noLeader)
        case .success(let found): report = found
        }
        if let route = shardedRoute(call, keyspace, scope) { return route }
        // A founding replica takes some syncs to open.
        if report.isServed(keyspace, by: store.member) {
            for _ in 0..<100 where store.location(of: keyspace) != .here && !context.isCancelled {
                try? await Task.sleep(for: .milliseconds(10))
            }
        }
        return route(to: store.location(of: keyspace), keyspace, scope, call.path)
    }

    /// nil unless the keyspace is sharded, or the call takes it to be.
    private func shardedRoute(_ call: RPCCallContext, _ keyspace: KeyspaceID, _ scope: Scope)
        -> Route?
    {
        guard let map = store.shards(of: keyspace) else {
            guard let number = Self.partition(of: keyspace, in: call),
                store.location(of: keyspace) != .unknown
            else { return nil }
            return .refused(.unknownKeyspace("\(keyspace).\(number)"))
        }
        switch scope {
        case .cluster: return .local
        case .base where keyspace.isFHIR: return .local
        case .keyspace, .base, .named:
            return connections.map { .sharded(ShardedCall(call, map, store, $0)) }
                ?? .refused(Self.notHere)
        case .replica, .status, .restore, .backup:
            return .refused(
                .precondition(
                    "keyspace \(keyspace) is sharded, and has no replicas of its own; see spinectl shard list"
                ))
        }
    }

    private func route(
        to location: KeyspaceLocation, _ keyspace: KeyspaceID, _ scope: Scope, _ path: String
    )
        -> Route
    {
        switch (location, scope) {
        // The member that chose the shard has an older map.
        case (.unknown, .keyspace) where keyspace.isShard, (.unknown, .base) where keyspace.isShard:
            .refused(Self.notHere)
        case (.unknown, _): .refused(.unknownKeyspace(keyspace.name))
        case (.here, _), (.elsewhere, .cluster): .local
        case (.elsewhere, .replica), (.elsewhere, .status):
            .refused(
                .precondition(
                    "this member has no replica of keyspace \(keyspace); `spinectl keyspace show` lists those that do"
                ))
        case (.elsewhere(let nodes), _):
            connections.map { connect in
                .remote(nodes.compactMap { connect($0, Self.isLasting(path)) })
            } ?? .refused(Self.notHere)
        }
    }
}

/// Bounds the reads of group 0 that callers can cause before they are authenticated.
private final class Confirmations: Sendable {
    private static let concurrentMax = 32

    private let count = Mutex(0)

    func begin() -> Bool {
        count.withLock { count in
            guard count < Self.concurrentMax else { return false }
            count += 1
            return true
        }
    }

    func end() { count.withLock { $0 -= 1 } }
}
