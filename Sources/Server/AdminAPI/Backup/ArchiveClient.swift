import AccessControl
import struct Foundation.Data
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// Reads keyspaces for a backup through `spine.v1.Archive`, from whichever members have replicas of them.
package struct ArchiveClient: Sendable {
    struct Keyspace: Sendable {
        var id: KeyspaceID
        /// nil for a built-in keyspace.
        var created: KeyspaceCreation?
        /// In the order in which to try them.
        var holders: [NodeID]
        /// Of a shard.
        var map: ShardMap?

        var identity: String { KeyspaceCreation.identity(of: id.name, created) }

        /// Adds the shard map to the start of a point. A replica may know a later map than the point's.
        func completing(_ chunk: Spine_V1_SnapshotChunk) throws -> Spine_V1_SnapshotChunk {
            guard let map, case .keyspaceStart(let start) = chunk.part, !start.metadata.isEmpty
            else { return chunk }
            var (completed, metadata) = (
                chunk, try KeyspaceMetadata(decoding: Bytes(start.metadata)[...])
            )
            metadata.shardMap = map.settled
            completed.keyspaceStart.metadata = Data(metadata.encoded)
            return completed
        }
    }

    struct Failure: Error, CustomStringConvertible {
        var keyspace: KeyspaceID
        var reason: String

        var description: String { "keyspace \(keyspace) cannot be read: \(reason)" }
    }

    /// One task at a time.
    final class Stream<Chunk: SwiftProtobuf.Message>: @unchecked Sendable {
        private let keyspace: KeyspaceID
        private var messages: RPCMessageStream.AsyncIterator
        private var first: ByteBuffer?

        fileprivate init(_ keyspace: KeyspaceID, _ responses: RPCMessageStream)
            async throws(RPCClientError)
        {
            self.keyspace = keyspace
            var messages = responses.makeAsyncIterator()
            first = try await messages.next()
            self.messages = messages
        }

        func next() async throws -> Chunk? {
            var message = first.take()
            do throws(RPCClientError) {
                if message == nil { message = try await messages.next() }
            } catch {
                throw Failure(keyspace: keyspace, reason: error.status.message)
            }
            return try message.map { try Chunk(serializedBytes: Array($0.readableBytesView)) }
        }
    }

    private static let timeout: Duration = .seconds(10)

    /// Without access control.
    private let store: any Store
    private let connections: @Sendable (NodeID) -> RPCClient?

    /// - Parameter connections: to each member's server for forwarded calls, this member's included.
    package init(
        store: any Store, connections: @escaping @Sendable (NodeID) -> RPCClient? = { _ in nil }
    ) {
        self.store = store
        self.connections = connections
    }

    /// The created keyspaces and the shards that serve, by name.
    func created(linearizable: Bool = true) async throws(NodeError) -> [Keyspace] {
        let report = try await store.keyspaces(linearizable: linearizable, .system).get()
        let serving = Set(report.shardMaps.flatMap(\.settled.groups))
        return report.placements.filter {
            !$0.isDeleted && (!$0.keyspace.isShard || serving.contains($0.keyspace))
        }.map {
            Keyspace(
                id: $0.keyspace,
                created: KeyspaceCreation(replicas: $0.replicasWanted, incarnation: $0.incarnation),
                holders: $0.nodes(.serving).map {
                    (report.reachable.contains($0) ? $0 == store.member ? 0 : 1 : 2, $0)
                }
                .sorted { $0 < $1 }.map(\.1),
                map: report.shardMap(of: $0.keyspace.whole))
        }
    }

    func position(of keyspace: Keyspace) async throws(Failure) -> Spine_V1_ArchivePosition {
        try await call(MethodPath.Archive.position, Spine_V1_ArchivePositionRequest(), keyspace)
    }

    /// - Parameter seconds: 0 releases the hold.
    func hold(_ keyspace: Keyspace, at revision: Revision, seconds: Int64) async throws(Failure) {
        var request = Spine_V1_ArchiveHoldRequest()
        (request.revision, request.seconds) = (revision.rawValue, seconds)
        let _: Spine_V1_ArchiveHoldResponse = try await call(
            MethodPath.Archive.hold, request, keyspace)
    }

    func point(of keyspace: Keyspace, _ options: Spine_V1_CreateSnapshotRequest)
        async throws(Failure)
        -> Stream<Spine_V1_SnapshotChunk>
    {
        var request = Spine_V1_ArchivePointRequest()
        (request.incarnation, request.options) = (keyspace.created?.incarnation ?? 0, options)
        return try await open(MethodPath.Archive.point, request, keyspace)
    }

    func changes(of keyspace: Keyspace, after revision: Revision) async throws(Failure) -> Stream<
        Spine_V1_ArchiveChangesChunk
    > {
        var request = Spine_V1_ArchiveChangesRequest()
        (request.incarnation, request.afterRevision) = (
            keyspace.created?.incarnation ?? 0, revision.rawValue
        )
        return try await open(MethodPath.Archive.changes, request, keyspace)
    }

    private func call<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ keyspace: Keyspace
    )
        async throws(Failure) -> Response
    {
        try await firstSuccess(request, keyspace) { client, message, metadata in
            let response = try await client.unary(
                path, message, metadata: metadata, timeout: Self.timeout)
            return try Response(serializedBytes: Array(response.readableBytesView))
        }
    }

    private func open<Chunk>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ keyspace: Keyspace
    )
        async throws(Failure) -> Stream<Chunk>
    {
        try await firstSuccess(request, keyspace) { client, message, metadata in
            try await Stream(keyspace.id, client.serverStreaming(path, message, metadata: metadata))
        }
    }

    /// Every call of the service may be repeated.
    private func firstSuccess<Value>(
        _ request: some SwiftProtobuf.Message, _ keyspace: Keyspace,
        _ attempt: (RPCClient, ByteBuffer, RPCMetadata) async throws -> Value
    ) async throws(Failure) -> Value {
        let outcome = await Failover.run(over: keyspace.holders.compactMap(connections)) { client in
            let bytes: [UInt8] = try request.serializedBytes()
            return try await attempt(
                client, ByteBuffer(bytes: bytes), ["spine-keyspace": keyspace.id.name])
        } decide: { _ in
            .nextMember
        }
        let first: (any Error)?
        switch outcome {
        case .served(let value): return value
        case .failed(let error): first = error
        case .unserved(let errors): first = errors.first
        }
        let reason = first.map { ($0 as? RPCClientError)?.status.message ?? "\($0)" }
        throw Failure(keyspace: keyspace.id, reason: reason ?? "no member serves it")
    }
}
