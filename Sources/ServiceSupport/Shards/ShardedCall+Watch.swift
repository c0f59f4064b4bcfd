import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Watches, each of keys in one shard and on a stream of its own. When a shard is replaced, the client's stream ends
/// with `UNAVAILABLE`, and the client resumes its watches at their revisions.
extension ShardedCall {
    private static let watchersMax = 1_024

    private final class Watchers: Sendable {
        let byID = Mutex<[Int64: RPCRequestWriter]>([:])
    }

    func watch(_ requests: TaskStream.Requests, _ writer: RPCStreamWriter) async throws {
        var requests = requests
        let watchers = Watchers()
        var nextID: Int64 = 0
        try await withThrowingDiscardingTaskGroup { group in
            while let message = await requests.next() {
                try await writer.drain()
                let request: Etcdserverpb_WatchRequest = try decode(message)
                switch request.requestUnion {
                case .createRequest(var create):
                    while watchers.byID.withLock({ $0[nextID] != nil }) { nextID += 1 }
                    let id = create.watchID == 0 ? nextID : create.watchID
                    if create.watchID == 0 { nextID += 1 }
                    create.watchID = 0
                    guard let shard = try shard(for: create, id, watchers, writer) else { continue }
                    guard let member = members(of: shard, isLasting: true).first else {
                        throw Moved()
                    }
                    let (upstream, responses) = member.bidirectional(
                        call.path, metadata: metadata(for: shard))
                    watchers.byID.withLock { $0[id] = upstream }
                    upstream.write(
                        try Etcdserverpb_WatchRequest.with { $0.createRequest = create }.buffer()
                    ) {}
                    let (created, signal) = AsyncStream.makeStream(of: Void.self)
                    group.addTask { [stop = requests.stop] in
                        defer { signal.finish() }
                        do {
                            try await relay(
                                responses, of: shard, as: id, watchers, to: writer, first: signal)
                        } catch {
                            stop()
                            throw error
                        }
                    }
                    // Clients match the responses to their requests by order.
                    for await _ in created {}
                case .cancelRequest(let cancel):
                    let message = try Etcdserverpb_WatchRequest.with {
                        $0.cancelRequest.watchID = 0
                    }.buffer()
                    let upstream = watchers.byID.withLock { $0.removeValue(forKey: cancel.watchID) }
                    upstream?.write(message) {}
                case .progressRequest:
                    for upstream in watchers.byID.withLock(\.values) { upstream.write(message) {} }
                    // Bounds what a client that only asks can queue.
                    try await Task.sleep(for: .milliseconds(10))
                case nil: continue
                }
            }
        }
    }

    /// nil if the watch has been refused.
    private func shard(
        for create: Etcdserverpb_WatchCreateRequest, _ id: Int64, _ watchers: Watchers,
        _ writer: RPCStreamWriter
    ) throws -> ShardMap.Shard? {
        var response = Etcdserverpb_WatchResponse()
        response.header = store.header(revision: .none, keyspace: keyspace)
        (response.created, response.watchID) = (true, id)
        let map = try map()
        do throws(EtcdError) {
            guard watchers.byID.withLock({ $0[id] == nil && $0.count < Self.watchersMax }), id >= 0
            else {
                throw .limit(
                    "the watch ID is in use or negative, or the stream has \(Self.watchersMax) watches"
                )
            }
            let (keys, start) = (
                KeyInterval(create.key, create.rangeEnd), Revision(create.startRevision)
            )
            let shard = try onlyShard(of: keys, in: map, for: "a watch")
            guard start <= .none || start > shard.ordered(keys) else {
                throw .acrossShards("a watch from before the shards of its keys were merged")
            }
            guard start > .none, start <= shard.floor(of: keys) else { return shard }
            response.compactRevision = shard.floor(of: keys).next.rawValue
        } catch {
            (response.watchID, response.cancelReason) = (-1, error.message)
        }
        if response.compactRevision > 0 {
            writer.write(
                try Etcdserverpb_WatchResponse.with {
                    ($0.header, $0.created, $0.watchID) = (response.header, true, id)
                }.buffer())
            response.created = false
        }
        response.canceled = true
        writer.write(try response.buffer())
        return nil
    }

    /// A response to a progress request becomes this watch's own progress notification.
    private func relay(
        _ responses: RPCMessageStream, of shard: ShardMap.Shard, as id: Int64, _ watchers: Watchers,
        to writer: RPCStreamWriter, first: AsyncStream<Void>.Continuation
    ) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await awaitReplacement(of: [shard]) }
            group.addTask {
                for try await message in responses {
                    var response = try Etcdserverpb_WatchResponse(message)
                    if !(response.created && response.canceled) { response.watchID = id }
                    if response.canceled { watchers.byID.withLock { $0[id] = nil } }
                    writer.write(try response.buffer())
                    first.finish()
                    if response.canceled { return }
                    try await writer.drain()
                }
                throw Moved()
            }
            try await group.next()
            group.cancelAll()
        }
    }
}
