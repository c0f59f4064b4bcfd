import EtcdAPI
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordsAPI
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// The server's own gRPC services on a `MemoryStore`, with three exceptions:
///
/// - `Pipeline` is left out. The client then makes each request a call of its own, so a fault affects one request.
/// - Feeds report progress by the test's clock.
/// - Membership changes are refused.
final class MemoryService: Sendable {
    private let node: MemoryNode
    private let lastStream = Atomic<UInt64>(0)

    init(node: MemoryNode) { self.node = node }

    /// - Parameter shards: a connection to the server that takes the calls for single shards; nil for that server.
    func methods(reaching shards: RPCClient?) -> [String: RPCMethod] {
        var methods = services(faultsFor: nil)
        for requests in [SpineRequests.reads, .writes] {
            let faulty = services(faultsFor: requests)
            for path in requests.paths { methods[path] = faulty[path] }
        }
        methods[MethodPath.Records.pipeline] = nil
        methods[MethodPath.Records.feed] = feed
        let cluster = MethodPath.Cluster.self
        for path in [
            cluster.memberAdd, cluster.memberRemove, cluster.memberUpdate, cluster.memberPromote,
        ] {
            methods[path] = .unary { _, _, reply in reply.fail(RPCStatus(Self.fixedMembers)) }
        }
        let direct = MemoryStore(node: node, faultsFor: nil)
        if let shards { return KeyspaceRouter(store: direct) { _, _ in shards }.routing(methods) }
        methods.merge(KeyspaceRouter.trustedMethods(of: RecordsService(store: direct))) { $1 }
        return KeyspaceRouter(store: direct, connections: nil).routing(methods)
    }

    private func services(faultsFor requests: SpineRequests?) -> [String: RPCMethod] {
        let store = MemoryStore(node: node, faultsFor: requests)
        let coordinator = WriteCoordinator(store: MemoryStore(node: node, faultsFor: nil)) { _, _ in
            nil
        }
        return EtcdService(store: store).methods
            .merging(RecordsService(store: store, coordinator: coordinator).methods) { first, _ in
                first
            }
    }

    private static let fixedMembers = EtcdError.precondition(
        "the in-memory store has one fixed member; test membership changes on a cluster "
            + "(Cluster/run up)")

    private var feed: RPCMethod {
        .bidirectional { [self] context, writer in
            MemoryStream(
                id: lastStream.wrappingAdd(1, ordering: .relaxed).newValue, writer: writer
            ) {
                [node] stream, event in
                node.run { node in
                    do throws(EtcdError) {
                        let shard = node.shard(try context.request().located)
                        guard node.hasLeader || event.isEnd else { throw .noLeader }
                        shard.feed(stream, event)
                    } catch {
                        stream.end(error)
                    }
                }
            }
        }
    }
}

extension MemoryStream.Event {
    fileprivate var isEnd: Bool { if case .closed = self { true } else { false } }
}

extension SwiftProtobuf.Message {
    init(decoding message: ByteBuffer) throws(EtcdError) {
        do {
            self = try Self(serializedBytes: Array(message.readableBytesView))
        } catch {
            throw .undecodable("not a \(Self.protoMessageName)")
        }
    }
}

extension ByteBuffer {
    init(encoding message: some SwiftProtobuf.Message) {
        do {
            let bytes: [UInt8] = try message.serializedBytes()
            self.init(bytes: bytes)
        } catch {
            preconditionFailure("a response cannot be encoded: \(error)")
        }
    }
}
