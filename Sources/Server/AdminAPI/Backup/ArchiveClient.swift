import AccessControl
import struct Foundation.Data
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Transfers
import WireProtocol

/// Reads keyspaces for a backup through `spine.v1.Archive`, from whichever members have replicas of them.
package struct ArchiveClient: Sendable {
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
    let store: any Store
    let connections: @Sendable (NodeID) -> RPCClient?
    /// The settings that a backup states.
    package var settings: @Sendable () -> ClusterSettings = { ClusterSettings() }

    /// - Parameter connections: to each member's server for forwarded calls, this member's included.
    package init(
        store: any Store, connections: @escaping @Sendable (NodeID) -> RPCClient? = { _ in nil }
    ) {
        self.store = store
        self.connections = connections
    }

    /// The built-in keyspaces that a backup holds, then the created keyspaces and the shards that serve, by name.
    func groups(linearizable: Bool = true) async throws(NodeError) -> [ArchiveGroup] {
        let report = try await store.keyspaces(linearizable: linearizable, .system).get()
        func group(
            _ id: KeyspaceID, _ created: KeyspaceCreation?, on holders: [NodeID],
            isRestored: Bool = false
        )
            -> ArchiveGroup
        {
            let unreachable = Set(holders).filter {
                !report.reachable.contains($0)
                    || [.full, .hung, .looping, .slow].contains(report.health[$0][id.group])
            }
            return ArchiveGroup(
                id: id, created: created,
                holders: holders.map {
                    (unreachable.contains($0) ? 2 : $0 == store.member ? 0 : 1, $0)
                }
                .sorted { $0 < $1 }.map(\.1),
                unreachable: unreachable, map: report.shardMap(of: id.whole), isRestored: isRestored
            )
        }
        let voters = report.membership.members.filter { $0.role != .learner && !$0.isStorage }
        let serving = Set(report.shardMaps.flatMap(\.settled.groups))
        return RecoveryService.keyspaces.map { group($0, nil, on: voters.map(\.node)) }
            + report.placements.filter {
                !$0.isDeleted && $0.origin != .restoring && $0.keyspace.auditGroup == nil
                    && (!$0.keyspace.isShard || serving.contains($0.keyspace))
            }.map {
                group(
                    $0.keyspace,
                    KeyspaceCreation(replicas: $0.replicasWanted, incarnation: $0.incarnation),
                    on: $0.nodes(.serving), isRestored: $0.origin == .restored)
            }
    }

    /// Without the built-in keyspaces.
    func created(linearizable: Bool = true) async throws(NodeError) -> [ArchiveGroup] {
        try await groups(linearizable: linearizable).filter(\.id.isPlaced)
    }

    /// False from the moment at which a restore has closed the built-in keyspaces until it opens its first keyspace.
    func servesAnyKeyspace() async throws(NodeError) -> Bool {
        guard try await store.restoreMarks(.linearizable, .system).isEmpty else { return true }
        for group in try await created() {
            guard let found = try? await position(of: group) else { throw .noLeader }
            if found.hasRestore_p, found.revision > Revision.initial.rawValue { return true }
        }
        return false
    }

    /// Lets the first holder that can do so upload the group's rows.
    func upload(_ group: ArchiveGroup, _ request: GroupUpload.Request) async throws
        -> GroupUpload.Result
    {
        let stream: Stream<Spine_V1_TransferMessage> = try await open(
            MethodPath.Archive.upload, Spine_V1_TransferMessage(try request.encoded), group)
        guard let response = try await stream.next() else {
            throw Failure(keyspace: group.id, reason: "its replica sent no response")
        }
        return try GroupUpload.Result(decoding: Bytes(response.encoded))
    }

    func documents(of group: ArchiveGroup, from key: Bytes) async throws -> DocumentPage {
        var request = Spine_V1_ArchiveDocumentsRequest()
        (request.incarnation, request.firstKey) = (group.created?.incarnation ?? 0, Data(key))
        let response: Spine_V1_TransferMessage = try await call(
            MethodPath.Archive.documents, request, group)
        return try DocumentPage(decoding: Bytes(response.encoded))
    }

    func wake(_ coordinator: NodeID, settles: Bool) async throws(Failure) {
        let _: Spine_V1_ArchiveHoldResponse = try await call(
            MethodPath.Archive.wake, Spine_V1_ArchivePositionRequest.with { $0.settles = settles },
            ArchiveGroup(id: .system, created: nil, holders: [coordinator]))
    }

    func position(of keyspace: ArchiveGroup) async throws(Failure) -> Spine_V1_ArchivePosition {
        try await call(MethodPath.Archive.position, Spine_V1_ArchivePositionRequest(), keyspace)
    }

    /// - Parameters:
    ///   - seconds: 0 releases the hold.
    ///   - point: the number of a recovery point's hold; 0 for the archive's.
    func hold(_ keyspace: ArchiveGroup, at revision: Revision, seconds: Int64, point: UInt32 = 0)
        async throws(Failure)
    {
        var request = Spine_V1_ArchiveHoldRequest()
        (request.revision, request.seconds, request.point) = (revision.rawValue, seconds, point)
        // Not cancelled with the caller. The replica would set the hold anyway, perhaps after the release that follows.
        let _: Spine_V1_ArchiveHoldResponse = try await Task { [request] in
            do throws(Failure) {
                return Result<Spine_V1_ArchiveHoldResponse, Failure>.success(
                    try await call(MethodPath.Archive.hold, request, keyspace))
            } catch {
                return .failure(error)
            }
        }.value.get()
    }

    func point(
        of keyspace: ArchiveGroup, _ options: Spine_V1_CreateSnapshotRequest,
        at moment: UTCTime? = nil
    )
        async throws(Failure)
        -> Stream<Spine_V1_SnapshotChunk>
    {
        var request = Spine_V1_ArchivePointRequest()
        request.momentUs = moment?.microseconds ?? 0
        (request.incarnation, request.options) = (keyspace.created?.incarnation ?? 0, options)
        return try await open(MethodPath.Archive.point, request, keyspace)
    }

    private func call<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ keyspace: ArchiveGroup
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
        _ path: String, _ request: some SwiftProtobuf.Message, _ keyspace: ArchiveGroup
    )
        async throws(Failure) -> Stream<Chunk>
    {
        try await firstSuccess(request, keyspace) { client, message, metadata in
            try await Stream(keyspace.id, client.serverStreaming(path, message, metadata: metadata))
        }
    }

    /// Every call of the service may be repeated.
    private func firstSuccess<Value>(
        _ request: some SwiftProtobuf.Message, _ keyspace: ArchiveGroup,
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

extension ArchiveGroup {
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

extension [ArchiveGroup] {
    /// In order. At most 128 run at a time, so that clients' writes do not queue behind thousands.
    func concurrentMap<Value: Sendable>(_ transform: @escaping @Sendable (Element) async -> Value)
        async -> [Value]
    {
        await withTaskGroup(of: (Int, Value).self) { group in
            var values: [(Int, Value)] = []
            for (index, keyspace) in enumerated() {
                if index >= 128, let done = await group.next() { values.append(done) }
                group.addTask {
                    let value = await transform(keyspace)
                    return (index, value)
                }
            }
            for await value in group { values.append(value) }
            return values.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
