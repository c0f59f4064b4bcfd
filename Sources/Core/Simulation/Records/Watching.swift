import MultiRaft
import Primitives
import RecordModel
import RecordStore

/// What the watching thread of a node holds for the group of records: the hub that ships, and what waits
/// for it. Forgotten with the process.
struct Watching {
    enum Input {
        case opened(WatchStreamID, watcher: Int)
        case requested(WatchRequest, on: WatchStreamID)
        case cancelled(Int64, on: WatchStreamID)
        case progressRequested(on: WatchStreamID)
        case becameWritable(WatchStreamID, Bool)
        case closed(WatchStreamID)
    }

    var hub: WatchHub?
    /// Tells the answer to a read of this hub from one of a hub before it.
    var epoch = 0
    /// What was applied and not fetched yet.
    var feed: ShardChanges?
    var inputs: [Input] = []
    var isTurnDue = false
    /// Which client is at the other end.
    var streams: [WatchStreamID: Int] = [:]
    /// Streams whose client takes nothing now.
    var stuck: Set<WatchStreamID> = []
}

// As the daemon's `WatchLoop` and `WatchFeed` do.
extension World {
    /// Small ones, often, so that watchers fall behind and read from disk.
    func drawWatchLimits(_ chance: inout Chance) -> WatchLimits {
        var limits = WatchLimits()
        limits.recentEventsMax = chance.pick([2, 30, 4_096])
        limits.matchesMax = chance.pick([1, 1 << 20])
        limits.streamTurnBytesMax = chance.pick([400, 1 << 20])
        limits.responseBytesMax = chance.pick([300, 1 << 20])
        limits.fragmentBytesMax = chance.pick([200, 2 << 20])
        limits.readWatchersMax = chance.pick([1, 4_096])
        limits.readRowsMax = chance.pick([1, 10, 4_096])
        limits.readBytesMax = chance.pick([300, 2 << 20])
        return limits
    }

    /// Bytes of events that wait to be fetched; beyond it they are read from disk.
    private var feedBytesMax: Int { 2_000 }

    func tellWatchers(_ batches: [ShardChanges], at node: Node) {
        guard node.watching.hub != nil else { return }
        for changes in batches {
            guard var all = node.watching.feed else {
                node.watching.feed = changes
                continue
            }
            all.append(changes)
            if all.events.reduce(0, { $0 + $1.bytes }) > feedBytesMax {
                all.dropEvents()
                reach(.watchFeedDropped)
            }
            node.watching.feed = all
        }
        wakeWatching(node)
    }

    func tellWatching(_ input: Watching.Input, at node: Node) {
        node.watching.inputs.append(input)
        wakeWatching(node)
    }

    private func wakeWatching(_ node: Node) {
        guard !node.watching.isTurnDue else { return }
        node.watching.isTurnDue = true
        schedule(
            .watchTurn(node: node.number, life: node.life), in: timeChance.skewed(5...20_000))
    }

    func watchTurn(_ node: Node) {
        node.watching.isTurnDue = false
        guard let seat = node.seats.first(where: { $0.isRunning && keepsRecords($0) }),
            let records = seat.machine as? RecordMachine
        else { return }
        // First what was applied: whoever asks after its write was acknowledged must not be told of it.
        if let changes = node.watching.feed { node.watching.hub?.applied(changes) }
        node.watching.feed = nil
        let inputs = node.watching.inputs
        node.watching.inputs = []
        for input in inputs { take(input, node, records) }
        tickWatching(node)
        performWatching(node)
    }

    private func take(_ input: Watching.Input, _ node: Node, _ records: RecordMachine) {
        let current = records.running.watchableRevision
        switch input {
        case .opened(let stream, let watcher):
            if node.watching.hub == nil {
                records.isWatched = true
                node.watching.epoch += 1
                node.watching.feed = nil
                node.watching.hub = WatchHub(
                    revision: current,
                    compactRevision: records.running.watchableCompactRevision,
                    limits: watchLimits, progressNanoseconds: 400_000_000, seed: options.seed)
            }
            node.watching.streams[stream] = watcher
            node.watching.hub?.streamOpened(stream)
        case .requested(let request, let stream):
            node.watching.hub?.requested(request, on: stream, current: current)
        case .cancelled(let watch, let stream):
            node.watching.hub?.cancelled(watch, on: stream, current: current)
        case .progressRequested(let stream): node.watching.hub?.progressRequested(on: stream)
        case .becameWritable(let stream, let isWritable):
            if isWritable {
                node.watching.stuck.remove(stream)
            } else {
                node.watching.stuck.insert(stream)
            }
            node.watching.hub?.streamIsWritable(stream, isWritable)
        case .closed(let stream):
            guard node.watching.streams.removeValue(forKey: stream) != nil else { return }
            node.watching.stuck.remove(stream)
            node.watching.hub?.streamClosed(stream)
            guard node.watching.hub?.streamCount == 0 else { return }
            node.watching.hub = nil
            records.isWatched = false
        }
    }

    private func tickWatching(_ node: Node) { _ = node.watching.hub?.ticked(monotonic(node)) }

    private func performWatching(_ node: Node) {
        while let effects = node.watching.hub?.takeEffects() {
            var touched: Set<WatchStreamID> = []
            for effect in effects {
                guard let watcher = node.watching.streams[effect.stream] else { continue }
                touched.insert(effect.stream)
                watcherHears(watcher, effect, from: node)
            }
            for stream in touched.sorted() {
                let isWritable = !node.watching.stuck.contains(stream)
                node.watching.hub?.streamIsWritable(stream, isWritable)
            }
            let read = node.watching.hub?.nextRead()
            if let read {
                schedule(
                    .watchRead(
                        node: node.number, life: node.life, epoch: node.watching.epoch, read),
                    in: timeChance.within(profile.engineLatency))
            }
            if effects.isEmpty, read == nil { break }
        }
        if checks.isSampled(every: 37) { node.watching.hub?.checkInvariants() }
    }

    func readForWatchers(_ node: Node, _ epoch: Int, _ read: WatchRead) {
        guard let seat = node.seats.first(where: { $0.isRunning && keepsRecords($0) }),
            let records = seat.machine as? RecordMachine
        else { return }
        guard !records.isDistrusted else {
            schedule(
                .watchRead(node: node.number, life: node.life, epoch: epoch, read),
                in: timeChance.within(50_000...200_000))
            return
        }
        reach(.watchedFromDisk)
        do throws(RecordStoreError) {
            let result = try records.running.makeReader().read(read)
            schedule(
                .watchFound(node: node.number, life: node.life, epoch: epoch, result),
                in: timeChance.within(profile.engineLatency))
        } catch {
            machineFailed(node, seat, MachineFailure(error))
        }
    }

    func foundForWatchers(_ node: Node, _ epoch: Int, _ result: WatchReadResult) {
        guard node.watching.epoch == epoch, node.watching.hub != nil else { return }
        node.watching.hub?.wasRead(result)
        performWatching(node)
    }
}

extension WatchEffect {
    var stream: WatchStreamID {
        switch self {
        case .created(let id, _, _), .refused(let id, _, _), .cancelled(let id, _, _),
            .compacted(let id, _, _), .progress(let id, _, _):
            id
        case .events(let delivery): delivery.stream
        }
    }
}
