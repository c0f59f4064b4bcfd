import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import ResourceLimits
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Feeds: one for each piece of a cursor, opened again whenever a shard is replaced or a replica stops.
extension ShardedCall {
    /// The client's feed. Its responses are written under the lock, so that their positions are in order.
    private final class Feed: Sendable {
        let request: Spine_V1_FeedRequest
        let scope: Bytes
        let writer: RPCStreamWriter
        let state: Mutex<(cursor: ShardCursor, begun: Set<Int>, isProgressDue: Bool)>

        init(
            _ request: Spine_V1_FeedRequest, _ cursor: ShardCursor, scope: Bytes,
            _ writer: RPCStreamWriter
        ) {
            self.request = request
            self.scope = scope
            self.writer = writer
            state = Mutex((cursor, [], true))
        }

        /// - Parameter changes: whole revisions of one piece.
        func advance(_ piece: Int, through revision: Int64, _ changes: [Spine_V1_Change]) throws {
            try state.withLock { state in
                state.cursor.pieces[piece].revision = Revision(revision).next
                state.begun.insert(piece)
                var response = Spine_V1_FeedResponse()
                response.changes = changes
                if request.byPosition {
                    // The first piece's progress messages stand for all.
                    state.isProgressDue = state.isProgressDue || piece == 0
                    guard state.begun.count == state.cursor.pieces.count,
                        state.isProgressDue || !changes.isEmpty
                    else {
                        return
                    }
                    state.isProgressDue = false
                    response.position = Data(state.cursor.token(scope: scope))
                } else {
                    response.throughRevision = revision
                }
                writer.write(try response.buffer())
            }
        }

        var hasBegun: Bool { state.withLock { $0.begun.count == $0.cursor.pieces.count } }
    }

    func feed(_ requests: TaskStream.Requests, _ writer: RPCStreamWriter) async throws {
        var requests = requests
        guard let message = await requests.next() else {
            throw EtcdError.malformed("a feed needs a request")
        }
        var request: Spine_V1_FeedRequest = try decode(message)
        request.byPosition = request.byPosition || !request.position.isEmpty
        let keys = KeyInterval(try ChangeRead(request, newest: .initial).range)
        guard !keys.isEmpty else { throw EtcdError.malformed("range_end is not above key") }
        var scope = ByteWriter()
        scope.write(try map().incarnation)
        keys.encode(into: &scope)
        var cursor = ShardCursor(.init(keys, revision: Revision(request.fromRevision)))
        if keyspace.isFHIR {
            // Every partition may have any key, so the pieces' keys only number them.
            cursor.pieces = try map().shards.indices.map { (index: Int) -> ShardCursor.Piece in
                let bounds: [Bytes] = [index, index + 1].map { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
                return .init(
                    KeyInterval(lower: bounds[0], upper: bounds[1]),
                    revision: Revision(request.fromRevision))
            }
        }
        if !request.position.isEmpty {
            guard let given = ShardCursor(token: Bytes(request.position), scope: scope.bytes),
                !keyspace.isFHIR || given.pieces.count == cursor.pieces.count
            else {
                throw EtcdError.malformed(
                    "the position does not belong to a feed of these keys in this keyspace")
            }
            cursor = given
        } else if request.byPosition, request.fromRevision > 1 {
            throw EtcdError.acrossShards("a feed of all shards from one revision")
        }
        let feed = Feed(request, cursor, scope: scope.bytes, writer)
        while true {
            // A feed that has worked starts again with all its patience.
            try await retrying { map in
                do { try await follow(feed, map) } catch is Moved {
                    if !feed.hasBegun { throw Moved() }
                }
            }
            try await Task.sleep(for: Self.mapPollInterval)
        }
    }

    /// Returns only by throwing.
    private func follow(_ feed: Feed, _ map: ShardMap) async throws {
        let pieces = feed.state.withLock { state in
            if !map.isPartitionedBase { state.cursor.align(with: map) }
            state.begun = []
            return state.cursor.pieces
        }
        let shards =
            map.isPartitionedBase ? map.shards : pieces.map { map.shard(of: $0.keys.lower) }
        for (piece, shard) in zip(pieces, shards) {
            let isOrdered =
                pieces.count == 1
                && (piece.revision == .none || piece.revision > shard.ordered(piece.keys))
            guard feed.request.byPosition || isOrdered else {
                throw EtcdError.acrossShards(
                    "a feed by revision of keys in several shards (use by_position)")
            }
            let floor = shard.floor(of: piece.keys)
            guard piece.revision == .none || piece.revision > floor else {
                throw EtcdError(following: .compacted(floor: floor), from: piece.revision)
            }
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, piece) in pieces.enumerated() {
                group.addTask {
                    try await follow(piece, index, in: shards[index], feed)
                }
            }
            group.addTask {
                try await awaitReplacement(of: shards)
            }
            try await group.next()
        }
    }

    /// Throws `Moved` once the map lacks one of the shards.
    func awaitReplacement(of shards: [ShardMap.Shard]) async throws {
        let numbers = Set(shards.map(\.number))
        var changes = ChangeFollower(store.changes, atMostEvery: Self.mapPollInterval)
        while numbers.isSubset(of: try map().shards.map(\.number)) {
            // A missed notification would stall the feed in silence.
            guard await changes.next(isPending: false, fallback: .seconds(1)) else {
                throw CancellationError()
            }
        }
        throw Moved()
    }

    private func follow(
        _ piece: ShardCursor.Piece, _ index: Int, in shard: ShardMap.Shard, _ feed: Feed
    ) async throws {
        var request = feed.request
        (request.byPosition, request.position, request.fromRevision) = (
            false, Data(), piece.revision.rawValue
        )
        if !keyspace.isFHIR {
            (request.key, request.rangeEnd) = (
                Data(piece.keys.lower.isEmpty ? [0] : piece.keys.lower),
                Data(piece.keys.upper ?? [0])
            )
        }
        guard let member = members(of: shard, isLasting: true).first else { throw Moved() }
        var unfinished: [Spine_V1_Change] = []
        let charge = MemoryCharge(to: RequestAccount(in: store.limits.memory))
        defer { charge.release() }
        do {
            let path = MethodPath.Records.feed
            for try await message in member.serverStreaming(
                path, try request.buffer(), metadata: metadata(for: shard))
            {
                let response = try Spine_V1_FeedResponse(message)
                unfinished += response.changes
                let count =
                    unfinished.firstIndex { $0.modRevision > response.throughRevision }
                    ?? unfinished.count
                if count == 0, !response.changes.isEmpty {
                    // A revision is gathered, and then encoded whole.
                    guard charge.add(3 * message.readableBytes) == nil else {
                        throw RPCStatus(dropping: message.readableBytes, in: store.limits.memory)
                    }
                    continue
                }
                try feed.advance(
                    index, through: response.throughRevision, Array(unfinished[..<count]))
                unfinished.removeFirst(count)
                charge.release()
                // A position must say where every piece begins.
                while !feed.hasBegun { try await Task.sleep(for: Relay.writablePollInterval) }
                try await feed.writer.drain()
            }
        } catch let error as RPCClientError {
            if FailoverPolicy.feed.step(after: MemberFailure(error)) == .giveUp { throw error }
        }
        throw Moved()
    }
}

extension Spine_V1_Change {
    fileprivate var modRevision: Int64 {
        if case .record(let record) = change { record.modRevision } else { deletion.modRevision }
    }
}
