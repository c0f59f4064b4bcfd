import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// What the watching thread has in hand. Everything here happens on that thread.
final class WatchLoop {
    private struct Shard {
        var hub: WatchHub
        /// Tells the answer to a read of this hub from one of a hub before it.
        var epoch: UInt64
        /// When the hub wants to know the time.
        var due: MonotonicTime?
    }

    private let stores: KeyspaceRegistry
    private let feed: WatchFeed
    private let gauges: WatchGauges
    private let environment: WatchService.Environment
    private let post: (GroupID, UInt64, WatchRead) -> Void
    private var shards: [GroupID: Shard] = [:]
    /// Those of `shards`, in order.
    private var groups: [GroupID] = []
    private var streams: [WatchStreamID: WatchStream] = [:]
    private var epoch: UInt64 = 0
    private var hasStopped = false
    private var leaders: LeaderWatch

    init(
        stores: KeyspaceRegistry, feed: WatchFeed, gauges: WatchGauges,
        environment: WatchService.Environment,
        post: @escaping (GroupID, UInt64, WatchRead) -> Void
    ) {
        self.stores = stores
        self.feed = feed
        self.gauges = gauges
        self.environment = environment
        self.post = post
        leaders = LeaderWatch(interval: environment.electionTimeout.nanoseconds)
    }

    /// When to come round though nothing has come.
    var deadline: UInt64? {
        var deadline = leaders.due
        for group in groups {
            guard let due = shards[group]?.due?.nanoseconds else { continue }
            deadline = min(deadline ?? due, due)
        }
        return deadline
    }

    func turn(_ batch: [WatchInput]) {
        // First what was applied: a client that asks for a watcher after its write was acknowledged
        // must not be told of that write.
        for (group, changes) in feed.take() {
            if changes.through == .initial, let refusal = standbyRefusal(of: group) {
                take(.unreadable(group, refusal))
            }
            shards[group]?.hub.applied(changes)
            gauges.events.add(changes.events.count)
        }
        for input in batch { take(input) }
        tick()
        var watchers = 0
        var behind = 0
        for group in groups {
            perform(group)
            endIfFenced(group)
            watchers += shards[group]?.hub.watcherCount ?? 0
            behind += shards[group]?.hub.behindCount ?? 0
        }
        gauges.streams.set(streams.count)
        gauges.watchers.set(watchers)
        gauges.slowWatchers.set(behind)
    }

    func stop() {
        hasStopped = true
        for id in streams.keys.sorted() { streams[id]?.end(.stopping) }
        streams = [:]
        shards = [:]
        groups = []
    }

    private func take(_ input: WatchInput) {
        switch input {
        case .opened(let handler): opened(handler)
        case .requested(let id, let request):
            guard let handler = streams[id] else { return }
            requested(request, handler)
            handler.subscriber.requestHandled()
        case .becameWritable(let id):
            guard let handler = streams[id] else { return }
            shards[handler.keyspace.group]?.hub.streamIsWritable(id, handler.subscriber.isWritable)
        case .closed(let id): closed(id)
        case .applied: break
        case .read(let group, let epoch, let result):
            if shards[group]?.epoch == epoch { shards[group]!.hub.wasRead(result) }
        case .unreadable(let group, let error):
            for (id, handler) in streams where handler.keyspace.group == group {
                handler.end(error)
                // At once: whoever comes next must not wait for what could not be read.
                closed(id)
            }
        case .stop: stop()
        }
    }

    private func opened(_ handler: WatchStream) {
        let group = handler.keyspace.group
        guard !hasStopped else { return handler.end(.stopping) }
        guard let store = stores[group] else { preconditionFailure("no group \(group)") }
        // When that changes `unreadable` comes behind this.
        guard store.trust == .trusted else { return handler.end(.untrusted) }
        if let refusal = standbyRefusal(of: group) { return handler.end(refusal) }
        if shards[group] == nil {
            feed.watch(group)
            epoch += 1
            var generator = SystemRandomNumberGenerator()
            shards[group] = Shard(
                hub: WatchHub(
                    revision: store.watchableRevision,
                    compactRevision: store.watchableCompactRevision,
                    skippedRevisions: store.skippedRevisions, startRevision: store.startRevision,
                    progressNanoseconds: environment.progressInterval.nanoseconds,
                    seed: generator.next()),
                epoch: epoch)
            _ = shards[group]!.hub.ticked(now)
            groups = shards.keys.sorted()
        }
        streams[handler.id] = handler
        shards[group]!.hub.streamOpened(handler.id)
        if handler.needsLeader { leaders.add(handler.id, now: monotonicNanoseconds()) }
    }

    /// A watch would stay silent here while the other cluster takes writes.
    private func standbyRefusal(of group: GroupID) -> NodeError? {
        guard let progress = stores[group]?.restoreProgress, progress.isStandby else { return nil }
        return .refused(.restoring(restoreID: progress.restoreID))
    }

    /// The same holds for the source of a mirror, once its watchers have all its changes. Those of a shard end with its replica.
    private func endIfFenced(_ group: GroupID) {
        guard stores[group]?.transferPhase == .fenced, shards[group]?.hub.behindCount == 0,
            streams.values.contains(where: {
                $0.keyspace.group == group && $0.keyspace.whole == $0.keyspace
            })
        else { return }
        take(.unreadable(group, .refused(.closed)))
    }

    private func closed(_ id: WatchStreamID) {
        guard let handler = streams.removeValue(forKey: id) else { return }
        leaders.remove(id)
        let group = handler.keyspace.group
        shards[group]?.hub.streamClosed(id)
        if shards[group]?.hub.streamCount == 0 {
            shards[group] = nil
            groups = shards.keys.sorted()
            feed.unwatch(group)
        }
    }

    private func requested(_ request: WatchStreamRequest, _ handler: WatchStream) {
        let group = handler.keyspace.group
        guard let store = stores[group] else { preconditionFailure("no group \(group)") }
        let current = store.watchableRevision
        switch request {
        case .create(let create):
            shards[group]?.hub.requested(create, on: handler.id, current: current)
        case .cancel(let watch):
            shards[group]?.hub.cancelled(watch, on: handler.id, current: current)
        case .progress: shards[group]?.hub.progressRequested(on: handler.id)
        }
    }

    // MARK: Time

    private var now: MonotonicTime { MonotonicTime(nanoseconds: monotonicNanoseconds()) }

    private func tick() {
        let now = now
        for group in groups { shards[group]!.due = shards[group]!.hub.ticked(now) }
        let lost = leaders.look(now: now.nanoseconds) { id in
            guard let handler = streams[id] else { return true }
            return environment.board.status(of: handler.keyspace.group)?.leader != nil
        }
        for id in lost { streams[id]?.end(.noLeader) }
    }

    // MARK: What a hub says

    private func perform(_ group: GroupID) {
        while let effects = shards[group]?.hub.takeEffects() {
            if !effects.isEmpty { perform(effects, of: group) }
            let read = shards[group]?.hub.nextRead()
            if let read, let epoch = shards[group]?.epoch { post(group, epoch, read) }
            if effects.isEmpty, read == nil { return }
        }
    }

    private func perform(_ effects: [WatchEffect], of group: GroupID) {
        let term = environment.board.status(of: group)?.term ?? .zero
        var touched: Set<WatchStreamID> = []
        for effect in effects {
            let id = effect.stream
            guard let handler = streams[id] else { continue }
            handler.subscriber.deliver(effect, term: term)
            touched.insert(id)
        }
        for id in touched.sorted() {
            guard let handler = streams[id] else { continue }
            shards[group]?.hub.streamIsWritable(id, handler.subscriber.isWritable)
        }
    }

}

extension WatchEffect {
    fileprivate var stream: WatchStreamID {
        switch self {
        case .created(let id, _, _), .refused(let id, _, _), .cancelled(let id, _, _),
            .compacted(let id, _, _), .progress(let id, _, _):
            id
        case .events(let delivery): delivery.stream
        }
    }
}
