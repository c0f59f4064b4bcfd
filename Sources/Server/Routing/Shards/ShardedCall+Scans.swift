import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import ResourceLimits
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// Ranges and queries, which read one shard after another. A linearizable one reads them all at one
/// moment. The response's revision is 0.
extension ShardedCall {
    func range(_ request: Etcdserverpb_RangeRequest, _ message: ByteBuffer) async throws
        -> ByteBuffer
    {
        let keys = KeyInterval(request.key, request.rangeEnd)
        return try await retrying { map in
            let shards = map.shards(of: keys)
            guard shards.count > 1 else {
                try check(keys, at: request.revision, in: shards[0])
                return try await send(MethodPath.KV.range, message, to: shards[0])
            }
            let revisions = [
                request.revision, request.minModRevision, request.maxModRevision,
                request.minCreateRevision,
                request.maxCreateRevision,
            ]
            guard revisions.allSatisfy({ $0 <= 0 }), request.sortTarget == .key else {
                throw EtcdError.acrossShards(
                    "a range over several shards with a revision, or not sorted by key,")
            }
            guard !request.serializable else {
                return try await range(request, over: shards, at: nil).buffer()
            }
            let read = KeyRange(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd))
            return try await atOneMoment(
                of: shards, in: map, for: message, reading: Footprint(read)
            ) {
                try await range(request, over: shards, at: $0).buffer()
            }
        }
    }

    private func range(
        _ request: Etcdserverpb_RangeRequest, over shards: [ShardMap.Shard], at moment: UInt64?
    ) async throws -> Etcdserverpb_RangeResponse {
        var (response, bytes) = (Etcdserverpb_RangeResponse(), 0)
        let charge = MemoryCharge(to: RequestAccount(in: store.limits.memory))
        defer { charge.release() }
        for shard in request.sortOrder == .descend ? shards.reversed() : shards {
            var part = request
            if request.limit > 0 {
                part.limit -= Int64(response.kvs.count)
                part.countOnly = request.countOnly || part.limit == 0
            }
            let message = try await send(
                MethodPath.KV.range, try part.buffer(), to: shard,
                with: moment.map { (.moment, "\($0)") })
            bytes += message.readableBytes
            guard bytes <= store.answerLimits.bytesMax else {
                throw EtcdError.answerTooLarge(limit: store.answerLimits.bytesMax)
            }
            guard charge.resize(to: 2 * bytes) == nil else { throw EtcdError.tooManyRequests }
            let found = try Etcdserverpb_RangeResponse(message)
            response.header = found.header
            response.kvs += found.kvs
            response.count += found.count
        }
        response.more = !request.countOnly && response.count > response.kvs.count
        (response.header.revision, response.header.raftTerm) = (0, 0)
        return response
    }

    /// Without a moment, the pages of one shard are of one revision.
    func query(_ request: Spine_V1_QueryRequest) async throws -> Spine_V1_QueryResponse {
        guard request.revision == 0 else { throw EtcdError.acrossShards("a query at a revision") }
        let clauses =
            try Spine_V1_QueryRequest.with { $0.clauses = request.clauses }.serializedBytes()
            as Bytes
        let scope = Bytes("\(store.cluster)/\(keyspace)@\(incarnation)/".utf8) + clauses
        var cursor = ShardCursor(.init(.everything))
        if !request.continuation.isEmpty {
            guard let given = ShardCursor(token: Bytes(request.continuation), scope: scope) else {
                throw EtcdError.malformed(
                    """
                    the continuation does not belong to this query, or its keyspace was \
                    deleted; send the previous page's continuation unchanged, or start \
                    without one
                    """
                )
            }
            cursor = given
        }
        let isLinearizable = !request.serializable && request.maxStalenessMilliseconds == 0
        var response: Spine_V1_QueryResponse
        if request.continuation.isEmpty, isLinearizable {
            response = try await firstPage(of: request, &cursor)
        } else {
            response = try await page(of: request, &cursor) { part, cursor in
                try await retrying { try await read(part, &cursor, in: $0) }
            }
        }
        if !cursor.pieces.isEmpty { response.continuation = Data(cursor.token(scope: scope)) }
        return response
    }

    /// Chooses the query's moment. A split or merge makes the whole page start again.
    private func firstPage(of request: Spine_V1_QueryRequest, _ cursor: inout ShardCursor)
        async throws -> Spine_V1_QueryResponse
    {
        let footprint = Footprint(try RecordQuery(request, scope: []).clauses)
        return try await retrying { map in
            try await atOneMoment(
                of: map.shards, in: map, for: try request.buffer(), reading: footprint
            ) { moment in
                cursor = ShardCursor(.init(.everything))
                cursor.moment = moment
                let response = try await page(of: request, &cursor) {
                    try await read($0, &$1, in: map)
                }
                let unread = cursor.pieces.map { map.shard(of: $0.keys.lower) }
                let found = try await revisions(of: unread, in: map, at: moment)
                for index in found.indices { cursor.pieces[index].revision = found[index] }
                return response
            }
        }
    }

    /// One page of the cursor's first piece.
    private func read(
        _ request: Spine_V1_QueryRequest, _ cursor: inout ShardCursor, in map: ShardMap
    ) async throws -> Spine_V1_QueryResponse {
        cursor.align(with: map)
        let piece = cursor.pieces[0]
        let shard = map.shard(of: piece.keys.lower)
        var part = request
        part.continuation = Data(piece.continuation)
        let known = piece.revision == .none ? "" : ",\(piece.revision.rawValue)"
        let page = try Spine_V1_QueryResponse(
            try await send(
                MethodPath.Records.query, try part.buffer(), to: shard,
                with: cursor.moment.map { (.moment, "\($0)\(known)") }))
        // At a moment, a piece spans merged shards only if they were at the same revision.
        if cursor.moment == nil || Revision(page.revision) < shard.floor(of: piece.keys) {
            try check(piece.keys, at: page.revision, in: shard)
        }
        return page
    }

    /// Fills a page from one piece after another, and advances the cursor.
    func page(
        of request: Spine_V1_QueryRequest, _ cursor: inout ShardCursor,
        read: (Spine_V1_QueryRequest, inout ShardCursor) async throws -> Spine_V1_QueryResponse
    ) async throws -> Spine_V1_QueryResponse {
        var response = Spine_V1_QueryResponse()
        let limit = request.limit == 0 ? 100 : request.limit
        var isPageFull = false
        while !cursor.pieces.isEmpty, !isPageFull {
            var part = request
            part.limit = limit - Int64(response.records.count)
            let page = try await read(part, &cursor)
            // After a merge the shard has more keys than the piece.
            let records = page.records.filter { cursor.pieces[0].keys.contains(Bytes($0.key)) }
            if !response.records.isEmpty,
                try Self.bytes(response.records + records) > Self.pageBytes(request)
            {
                break
            }
            response.records += records
            cursor.pieces[0].continuation = Bytes(page.continuation)
            if page.continuation.isEmpty { cursor.pieces.removeFirst() }
            isPageFull = !page.continuation.isEmpty || response.records.count >= limit
        }
        return response
    }

    private static func pageBytes(_ request: Spine_V1_QueryRequest) throws(EtcdError) -> Int {
        try PageSize(request.limit, request.bytesMax).bytes
    }

    private static func bytes(_ records: [Spine_V1_Record]) throws -> Int {
        try Spine_V1_QueryResponse.with { $0.records = records }.buffer().readableBytes
    }
}
