import Coordination
import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import Transactions
import WireProtocol

/// Held snapshots: a hold in every shard, and one moment after them. The token has each shard's revision at that moment,
/// so that it outlasts a merge.
extension ShardedCall {
    func openSnapshot(_ message: ByteBuffer) async throws -> Spine_V1_OpenSnapshotResponse {
        let id = HeldSnapshot.ID(.random(in: 0 ... .max))
        var snapshot = HeldSnapshot(
            id: id, keyspace: keyspace, expiry: 0,
            cursor: ShardCursor(.init(.everything, revision: .initial)))
        var isHeld = false
        do {
            let first = try Spine_V1_OpenSnapshotResponse(
                try await send(call.path, message, to: .all, with: (.session, "\(id.rawValue)")))
            isHeld = true
            snapshot.expiry = first.expiresAt.microseconds
            snapshot.cursor = try await retrying { try await currentState(of: $0) }
            try Task.checkCancellation()
            return Spine_V1_OpenSnapshotResponse(snapshot)
        } catch {
            let code = Self.status(of: error).code
            let mayBeHeld: Bool =
                [.unavailable, .resourceExhausted, .deadlineExceeded, .cancelled].contains(code)
                && !(error is EtcdError)
            guard isHeld || mayBeHeld else { throw error }
            let closing = abandon(snapshot)
            // After the other errors it may wait for a stalled shard.
            if code == .resourceExhausted { await closing.value }
            throw error
        }
    }

    /// Releases the holds of a snapshot that no client will get. The retries of a client could otherwise use up the
    /// keyspace's snapshots while one shard stalls. If this fails too, the holds expire.
    private func abandon(_ snapshot: HeldSnapshot) -> Task<Void, Never> {
        var detached = self
        detached.deadline = .now() + .seconds(10)
        let close = Spine_V1_CloseSnapshotRequest.with { $0.snapshot = Data(snapshot.token) }
        return Task { [detached] in
            _ = try? await detached.send(
                MethodPath.Records.closeSnapshot, try close.buffer(), to: .available)
        }
    }

    private func currentState(of map: ShardMap) async throws -> ShardCursor {
        do {
            return try await groups(map).atOneMoment(
                of: map.shards.map(\.number),
                reading: .everything
            ) { moment in
                let found = try await revisions(of: map.shards, in: map, at: moment)
                var cursor = ShardCursor(.init(.everything))
                cursor.pieces = zip(map.shards, found).map { .init($0.keys, revision: $1) }
                cursor.moment = moment
                return cursor
            }
        } catch is GroupUnavailable {
            throw Moved()
        }
    }

    func readSnapshot(_ request: Spine_V1_ReadSnapshotRequest) async throws -> ByteBuffer {
        let snapshot = try HeldSnapshot(request.snapshot, in: keyspace)
        switch try request.checkedRead() {
        case .get(let get): return try await read(request, from: Bytes(get.key), at: snapshot)
        case .range(let range): return try await read(request, from: Bytes(range.key), at: snapshot)
        case .query(let asked):
            var response = Spine_V1_ReadSnapshotResponse()
            response.query = try await query(asked, at: snapshot)
            return try response.buffer()
        }
    }

    /// Sends a get, or one page of a range, to the shard of its first key.
    private func read(
        _ request: Spine_V1_ReadSnapshotRequest, from key: Bytes, at snapshot: HeldSnapshot
    ) async throws -> ByteBuffer {
        try await retrying { map in
            let shard = map.shard(of: key)
            guard let piece = snapshot.cursor.pieces.first(where: { $0.keys.contains(key) }),
                let keys = piece.keys.intersection(shard.keys)
            else { throw EtcdError.malformed("the snapshot does not cover the key") }
            return try await send(
                request, at: snapshot.narrowed(to: keys, at: piece.revision), shard)
        }
    }

    private func query(_ request: Spine_V1_QueryRequest, at snapshot: HeldSnapshot) async throws
        -> Spine_V1_QueryResponse
    {
        let clauses: Bytes = try Spine_V1_QueryRequest.with { $0.clauses = request.clauses }
            .serializedBytes()
        let scope = snapshot.id.holdName + clauses
        guard
            var cursor = request.continuation.isEmpty
                ? snapshot.cursor : ShardCursor(token: Bytes(request.continuation), scope: scope)
        else {
            throw EtcdError.malformed(
                "the continuation does not belong to this query and snapshot; send the previous "
                    + "page's continuation unchanged, or start without one")
        }
        var response = try await page(of: request, &cursor) { query, cursor in
            try await retrying { map in
                cursor.align(with: map)
                let piece = cursor.pieces[0]
                var part = Spine_V1_ReadSnapshotRequest()
                part.query = query
                part.query.continuation = Data(piece.continuation)
                let found = try await send(
                    part, at: snapshot.narrowed(to: piece.keys, at: piece.revision),
                    map.shard(of: piece.keys.lower))
                return try Spine_V1_ReadSnapshotResponse(found).query
            }
        }
        if !cursor.pieces.isEmpty { response.continuation = Data(cursor.token(scope: scope)) }
        return response
    }

    private func send(
        _ request: Spine_V1_ReadSnapshotRequest, at part: HeldSnapshot, _ shard: ShardMap.Shard
    ) async throws -> ByteBuffer {
        try checkMajority(of: shard)
        var narrowed = request
        narrowed.snapshot = Data(part.token)
        return try await send(MethodPath.Records.readSnapshot, try narrowed.buffer(), to: shard)
    }
}
