import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Watches, each of keys in one shard and on a stream of its own. A watch whose replica is lost continues at another, or
/// waits for one, and the stream's other watches go on. When a shard is replaced, the client's stream ends with
/// `UNAVAILABLE`, and the client resumes its watches at their revisions.
extension ShardedCall {
    private static let watchersMax = 1_024
    private static let replicaPollInterval: Duration = .milliseconds(250)
    /// Not "no leader", at which etcd's Go client gives up its watches.
    private static let watchesMoved = EtcdError(
        14, "spine: a watched shard has moved; resume the watches")

    private final class Watcher: Sendable {
        let upstream = Mutex<RPCRequestWriter?>(nil)
        /// These three only finish: once the client has its first response, has cancelled, and has its last response.
        let created = AsyncStream<Void>.makeStream()
        let cancelled = AsyncStream<Void>.makeStream()
        let ended = AsyncStream<Void>.makeStream()
        let progress: Mutex<WatchProgress>

        init(_ progress: WatchProgress) { self.progress = Mutex(progress) }
    }

    private final class Watchers: Sendable {
        let byID = Mutex<[Int64: Watcher]>([:])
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
                    let header = store.header(revision: .none, keyspace: keyspace)
                    let watcher = Watcher(WatchProgress(create, id: id, header: header))
                    watchers.byID.withLock { $0[id] = watcher }
                    group.addTask { [stop = requests.stop] in
                        defer {
                            watcher.created.continuation.finish()
                            watcher.ended.continuation.finish()
                        }
                        do {
                            let last = try await serve(watcher, from: shard, to: writer)
                            watchers.byID.withLock { $0[id] = nil }
                            writer.write(try last.buffer())
                        } catch {
                            stop()
                            throw error is Moved ? Self.watchesMoved : error
                        }
                    }
                    // Clients match the responses to their requests by order.
                    for await _ in watcher.created.stream {}
                case .cancelRequest(let cancel):
                    guard let watcher = watchers.byID.withLock({ $0[cancel.watchID] }) else {
                        continue
                    }
                    watcher.cancelled.continuation.finish()
                    for await _ in watcher.ended.stream {}
                case .progressRequest:
                    for watcher in watchers.byID.withLock(\.values) {
                        watcher.upstream.withLock { $0 }?.write(message) {}
                    }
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
            let shard = try onlyShard(
                of: keys, in: map, for: "a watch", alternative: "a feed by position")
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

    /// - Returns: the response that cancels the watch.
    private func serve(_ watcher: Watcher, from shard: ShardMap.Shard, to writer: RPCStreamWriter)
        async throws
        -> Etcdserverpb_WatchResponse
    {
        try await withThrowingTaskGroup(of: Etcdserverpb_WatchResponse?.self) { group in
            group.addTask {
                try await awaitReplacement(of: [shard])
                return nil
            }
            group.addTask {
                for await _ in watcher.cancelled.stream {}
                return nil
            }
            group.addTask { try await follow(watcher, in: shard, to: writer) }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        } ?? watcher.progress.withLock { $0.cancellation(reason: "") }
    }

    private func follow(_ watcher: Watcher, in shard: ShardMap.Shard, to writer: RPCStreamWriter)
        async throws
        -> Etcdserverpb_WatchResponse
    {
        while true {
            var wasServed = false
            var canResume = true
            let outcome = await Failover.run(over: members(of: shard, isLasting: true)) { member in
                try await relay(watcher, from: member, shard, to: writer) { wasServed = true }
            } decide: { error in
                if let failure = (error as? RPCClientError).map(MemberFailure.init) {
                    if FailoverPolicy.watch.step(after: failure) == .giveUp { return .giveUp }
                    if failure.cause == .noLeader { wasServed = false }
                } else if !(error is Moved) {
                    return .giveUp
                }
                canResume = watcher.progress.withLock { $0.canResume }
                return canResume ? .nextMember : .waitAndRetry
            }
            switch outcome {
            case .served(let last): return last
            case .failed(let error): throw error
            case .unserved: guard canResume else { throw Moved() }
            }
            // A shard that has been replaced is not a lost one.
            guard try map().shards.contains(where: { $0.number == shard.number }) else {
                throw Moved()
            }
            guard
                wasServed || !call.metadata.needsLeader && watcher.progress.withLock({ $0.canWait })
            else {
                return watcher.progress.withLock {
                    $0.cancellation(reason: EtcdError.noLeader.message)
                }
            }
            if let created = watcher.progress.withLock({ $0.confirm() }) {
                writer.write(try created.buffer())
            }
            watcher.created.continuation.finish()
            try await Task.sleep(for: Self.replicaPollInterval)
        }
    }

    /// A response to a progress request becomes this watch's own progress notification.
    private func relay(
        _ watcher: Watcher, from member: RPCClient, _ shard: ShardMap.Shard,
        to writer: RPCStreamWriter,
        responded: () -> Void
    ) async throws -> Etcdserverpb_WatchResponse {
        let (upstream, responses) = member.bidirectional(call.path, metadata: metadata(for: shard))
        let create = watcher.progress.withLock { $0.request }
        upstream.write(try Etcdserverpb_WatchRequest.with { $0.createRequest = create }.buffer()) {}
        watcher.upstream.withLock { $0 = upstream }
        defer { watcher.upstream.withLock { $0 = nil } }
        for try await message in responses {
            responded()
            let received = try Etcdserverpb_WatchResponse(message)
            guard let response = watcher.progress.withLock({ $0.received(received) }) else {
                continue
            }
            if response.canceled { return response }
            writer.write(try response.buffer())
            watcher.created.continuation.finish()
            try await writer.drain()
        }
        throw Moved()
    }
}
