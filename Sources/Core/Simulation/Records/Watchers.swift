import MultiRaft
import Primitives
import RecordModel
import RecordStore

/// A client that watches a range of records: on one node, then on another, always from where it was.
struct RecordWatcher {
    struct Connection {
        var node: Int
        var life: Int
        var stream: WatchStreamID
        /// The server has said that it watches.
        var isMade = false
    }

    let range: KeyRange
    let leavesOutPuts: Bool
    let leavesOutDeletions: Bool
    let wantsPrevious: Bool
    /// The first revision that it has not been told of; nil before it watched anything.
    var next: Revision?
    var connection: Connection?
    /// Of a revision that comes in several responses.
    var pieces: [WatchEvent] = []
    var isStuck = false
}

// "Each watcher sees every event of its range exactly once, in order, from the revision that it asked for,
// resumable after it loses its node."
extension World {
    func beginWatchers() {
        watchLimits = drawWatchLimits(&recordChance)
        let ranges: [KeyRange] = [
            .everything, .key([0x61]), KeyRange(lower: [0x62], end: .before([0x6D])),
        ]
        for (number, range) in ranges.enumerated() {
            watchers.append(
                RecordWatcher(
                    range: range, leavesOutPuts: recordChance.below(8) == 0,
                    leavesOutDeletions: recordChance.below(8) == 0,
                    wantsPrevious: recordChance.below(2) == 0,
                    // As if it had been told of all that an empty store holds, or comes new.
                    next: recordChance.below(2) == 0 ? .initial : nil))
            schedule(.watcher(number), in: recordChance.within(1_000...600_000))
        }
    }

    func watcherActs(_ number: Int) {
        let pause: ClosedRange<UInt64> = isHurting ? 20_000...2_000_000 : 20_000...150_000
        defer { schedule(.watcher(number), in: recordChance.skewed(pause)) }
        guard let connection = watchers[number].connection, isConnected(connection) else {
            watchers[number].connection = nil
            return connect(number)
        }
        let node = nodes[connection.node]
        guard isHurting else {
            // A replica that was removed hears of nothing any more: its clients go elsewhere.
            if !isInStep(node) {
                tellWatching(.closed(connection.stream), at: node)
                watchers[number].connection = nil
                return connect(number)
            }
            // Whoever took nothing takes it now, and nobody leaves.
            return setStuck(number, false, connection)
        }
        switch recordChance.below(10) {
        case 0, 1:
            tellWatching(.closed(connection.stream), at: node)
            watchers[number].connection = nil
            connect(number)
        case 2, 3, 4: setStuck(number, !watchers[number].isStuck, connection)
        case 5: tellWatching(.progressRequested(on: connection.stream), at: node)
        default: break
        }
    }

    private func isConnected(_ connection: RecordWatcher.Connection) -> Bool {
        let node = nodes[connection.node]
        return node.life == connection.life
            && node.seats.contains { $0.isRunning && keepsRecords($0) }
    }

    private func isInStep(_ node: Node) -> Bool {
        node.seats.contains {
            $0.isRunning && keepsRecords($0) && $0.machine.appliedIndex == truth.appliedIndex
        }
    }

    private func setStuck(
        _ number: Int, _ isStuck: Bool, _ connection: RecordWatcher.Connection
    ) {
        guard watchers[number].isStuck != isStuck else { return }
        watchers[number].isStuck = isStuck
        tellWatching(
            .becameWritable(connection.stream, !isStuck), at: nodes[connection.node])
    }

    private func connect(_ number: Int) {
        guard let (node, _) = pickRecords(), isHurting || isInStep(node) else { return }
        nextStream += 1
        let stream = WatchStreamID(nextStream)
        if watchers[number].next != nil { reach(.watchResumed) }
        watchers[number].connection = RecordWatcher.Connection(
            node: node.number, life: node.life, stream: stream)
        watchers[number].pieces = []
        watchers[number].isStuck = false
        tellWatching(.opened(stream, watcher: number), at: node)
        let watcher = watchers[number]
        tellWatching(
            .requested(
                WatchRequest(
                    range: watcher.range, start: watcher.next,
                    leavesOutPuts: watcher.leavesOutPuts,
                    leavesOutDeletions: watcher.leavesOutDeletions,
                    wantsPrevious: watcher.wantsPrevious, wantsProgress: true,
                    takesFragments: number == 0), on: stream), at: node)
    }

    // MARK: What it is told

    func watcherHears(_ number: Int, _ effect: WatchEffect, from node: Node) {
        guard watchers[number].connection?.stream == effect.stream else { return }
        // The connection breaks, with what is on its way.
        if isHurting, recordChance.below(60) == 0 {
            watchers[number].connection = nil
            return tellWatching(.closed(effect.stream), at: node)
        }
        switch effect {
        case .created(_, _, let revision):
            watchers[number].connection?.isMade = true
            if watchers[number].next == nil { watchers[number].next = revision.next }
        case .events(let delivery):
            watchers[number].pieces += delivery.events
            guard !delivery.moreFollows else { return }
            let events = watchers[number].pieces
            watchers[number].pieces = []
            check(number, events, through: delivery.revision, at: node)
        case .progress(_, _, let revision): check(number, [], through: revision, at: node)
        case .compacted(_, _, let floor):
            reach(.watchCompacted)
            watchers[number].connection = nil
            tellWatching(.closed(effect.stream), at: node)
            guard let next = watchers[number].next, next < floor, floor <= truth.floor else {
                return fail(
                    "watcher \(number) of node \(node.id) is told that it has lost events before "
                        + "\(floor), and has seen all before \(shown(watchers[number].next))")
            }
            // What it missed it must read; it goes on from there.
            watchers[number].next = floor
        case .refused(_, let refusal, _):
            fail("watcher \(number) of node \(node.id) is refused: \(refusal)")
        case .cancelled: break
        }
    }

    private func shown(_ revision: Revision?) -> String { revision?.description ?? "nothing" }

    private func check(_ number: Int, _ events: [WatchEvent], through: Revision, at node: Node) {
        let watcher = watchers[number]
        guard let next = watcher.next else {
            return fail("watcher \(number) of node \(node.id) is told of events before it watches")
        }
        let expected = due(watcher, through: through)
        let isSame =
            expected.count == events.count
            && zip(expected, events).allSatisfy { $0.isTold(by: $1) }
        guard isSame else {
            return fail(
                "watcher \(number) of node \(node.id) is told of \(events.map(\.shown)) from "
                    + "\(next) to \(through), and there are \(expected.map(\.shown))")
        }
        for event in events { checkPrevious(of: event, watcher, number, at: node) }
        watchers[number].next = max(next, through.next)
    }

    /// What it has not been told of.
    func due(_ watcher: RecordWatcher, through: Revision) -> [RecordTruth.Change] {
        guard let next = watcher.next, next <= through else { return [] }
        return truth.changes(after: Revision(next.rawValue - 1), through: through).filter {
            watcher.range.contains($0.key)
                && !($0.record == nil ? watcher.leavesOutDeletions : watcher.leavesOutPuts)
        }
    }

    /// The version before may have been compacted meanwhile; another than that it is not.
    private func checkPrevious(
        of event: WatchEvent, _ watcher: RecordWatcher, _ number: Int, at node: Node
    ) {
        guard watcher.wantsPrevious else { return }
        let before = Revision(event.revision.rawValue - 1)
        let record = truth.records(.key(event.key), at: before).first?.0
        let told = event.previous.map(StoreRecord.init)
        if told == record || told == nil && event.revision <= truth.floor { return }
        fail(
            "watcher \(number) of node \(node.id) is told that \(event.shown) replaced "
                + "\(told?.modRevision.description ?? "nothing"), and it was "
                + "\(record?.modRevision.description ?? "nothing")")
    }
}
