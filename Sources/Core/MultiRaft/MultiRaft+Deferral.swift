import Consensus
import Primitives

// While reads keep a link busy, messages that nobody waits for leave with the next batch on that link,
// or after `deferralTicks` (docs/decisions/0048-fewer-wakeups-per-request.md). Raft allows any message
// to be delayed, so only latency depends on these rules.
extension MultiRaft {
    /// Returns the position of the peer with whose next batch the message leaves, or nil if it is not deferred.
    mutating func deferringPeer(for message: RaftMessage, to node: NodeID, place: Int) -> Int? {
        guard let peer = peerIndex(node) else { return nil }
        switch message.kind {
        case .heartbeat(let heartbeat) where isTicking:
            return heartbeat.round == 0 && !heartbeat.hibernates && carriesReads(peer) ? peer : nil
        case .heartbeatResponse(round: 0, hibernates: false), .memberRecords:
            return carriesReads(peer) ? peer : nil
        case .commitNotice(let index):
            // Every member acts on group 0's settings and permissions. A group's own reads are no
            // sign of further batches: their client may wait for this notice, as for a lock.
            let isAwaited = slots[place].awaited.notified(node, of: index)
            return !isAwaited && message.group != .system
                && carriesReads(peer, except: message.group) ? peer : nil
        case .readIndexResponse(_, .ready(let index)):
            slots[place].awaited.note(index, by: node)
            peers[peer].reads.note(message.group, at: ticks)
        case .heartbeat(let heartbeat) where heartbeat.round > 0:
            peers[peer].reads.note(message.group, at: ticks)
        case .readIndexRequest: peers[peer].reads.note(message.group, at: ticks)
        default: break
        }
        return nil
    }

    /// Whether a read has sent a message to the peer within `deferralTicks`.
    mutating func carriesReads(_ peer: Int, except group: GroupID? = nil) -> Bool {
        guard settings.deferralTicks > 0, let tick = peers[peer].reads.lastTick(except: group)
        else { return false }
        return ticks - tick <= settings.deferralTicks
    }

    /// Called at the end of each turn.
    mutating func releaseDeferred() {
        for at in peers.indices {
            guard let since = peers[at].deferred.since,
                ticks >= since + settings.deferralTicks || peers[at].deferred.isFull
                    || turn.outgoing.hasUrgentPart(for: peers[at].node),
                let messages = peers[at].deferred.take()
            else { continue }
            turn.outgoing.prepend(messages, to: peers[at].node)
        }
    }
}

/// Messages that wait for the next batch to one node.
struct DeferredMessages: Sendable {
    /// With this many they leave at the end of the turn.
    static let countMax = 256

    private var messages: NodeMessages?
    private var count = 0
    /// The tick at which the oldest was deferred.
    private(set) var since: UInt64?

    var isFull: Bool { count >= Self.countMax }

    mutating func append(_ message: RaftMessage, at tick: UInt64, _ incarnation: UInt64) {
        add(at: tick, incarnation)
        messages?.append(message)
    }

    mutating func append(_ alive: NodeHeartbeat, at tick: UInt64, _ incarnation: UInt64) {
        add(at: tick, incarnation)
        messages?.alive = alive
    }

    mutating func take() -> NodeMessages? {
        (count, since) = (0, nil)
        return messages.take()
    }

    private mutating func add(at tick: UInt64, _ incarnation: UInt64) {
        if since == nil { (messages, since) = (NodeMessages(incarnation: incarnation), tick) }
        count += 1
    }
}

/// When reads last sent a message to one node. Group 0's do not count, because members make them without clients.
struct ReadTraffic: Sendable {
    private var latest: (group: GroupID, tick: UInt64)?
    /// The tick of the latest read of any group but that of `latest`.
    private var otherTick: UInt64?

    mutating func note(_ group: GroupID, at tick: UInt64) {
        guard group != .system else { return }
        if latest?.group != group { otherTick = latest?.tick }
        latest = (group, tick)
    }

    func lastTick(except group: GroupID?) -> UInt64? {
        latest?.group == group ? otherTick : latest?.tick
    }
}

/// For each follower's node, the entry that its proposals or reads wait for, and its latest commit notice.
struct AwaitedCommits: Sendable {
    /// Beyond this many nodes the first is forgotten, which can only defer a notice.
    static let nodesMax = 16

    private var nodes: [(node: NodeID, awaited: LogIndex, notified: LogIndex)] = []

    mutating func note(_ index: LogIndex, by node: NodeID) {
        let at = position(of: node)
        nodes[at].awaited = max(nodes[at].awaited, index)
    }

    /// Records a commit notice, and returns whether the node was waiting for one.
    mutating func notified(_ node: NodeID, of index: LogIndex) -> Bool {
        let at = position(of: node)
        defer { nodes[at].notified = index }
        return nodes[at].awaited > nodes[at].notified
    }

    private mutating func position(of node: NodeID) -> Int {
        if let at = nodes.firstIndex(where: { $0.node == node }) { return at }
        if nodes.count == Self.nodesMax { nodes.removeFirst() }
        nodes.append((node, .zero, .zero))
        return nodes.count - 1
    }
}
