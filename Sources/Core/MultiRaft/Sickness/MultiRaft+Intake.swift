import Consensus
import Primitives

/// Bounds the data that a full node still stores.
struct Intake: Sendable {
    /// Election timeouts for which all groups go on, so that the requests in flight here get their responses.
    static let graceTimeouts: UInt64 = 2
    /// Election timeouts without a commit after which a group is taken to wait for this node.
    static let blockedTimeouts: UInt64 = 5

    /// A tick.
    let graceEnd: UInt64
    /// Groups that cannot do without full members. They take no new writes, but deletions must commit behind the last ones.
    var needed: Set<GroupID> = []
    var reserveBytes = 0
    /// Of entries that add data, since the node became full.
    var takenBytes = 0
    /// The term in which each group last left entries out.
    var refusedIn: [GroupID: Term] = [:]
    /// The ticks between which each leader has sent entries above the same commit index.
    var uncommitted: [GroupID: (commitIndex: LogIndex, since: UInt64, lastSeen: UInt64)] = [:]

    mutating func observe(_ request: AppendRequest, of group: GroupID, at tick: UInt64) {
        guard request.entries.last?.index ?? request.previousIndex > request.commitIndex else {
            if uncommitted[group]?.commitIndex != request.commitIndex { uncommitted[group] = nil }
            return
        }
        let since = uncommitted[group].flatMap {
            $0.commitIndex == request.commitIndex ? $0.since : nil
        }
        uncommitted[group] = (request.commitIndex, since ?? tick, tick)
    }

    /// An entry is stored in the log and in the state, and half of the reserve is for RocksDB's compactions.
    func admitsData(of group: GroupID, at tick: UInt64) -> Bool {
        needed.contains(group)
            ? takenBytes < reserveBytes / 4 : tick < graceEnd && takenBytes < reserveBytes / 16
    }
}

extension MultiRaft {
    /// The part of a message that this full node has space for. A prefix of an append is one that the leader could have
    /// sent, so the replica acknowledges only entries that it stores.
    mutating func admitted(_ message: RaftMessage, at place: Int) -> RaftMessage? {
        guard message.group != .system else { return message }
        switch message.kind {
        case .appendRequest(let request):
            let now = ticks
            isolation.intake?.observe(request, of: message.group, at: now)
            guard let kept = admitted(request, of: message, at: place) else { return nil }
            var shortened = message
            shortened.kind = .appendRequest(kept)
            return shortened
        case .snapshotNeeded(let minIndex, _) where minIndex > slots[place].outline.commitIndex:
            noteMissed(minIndex, of: message.group)
            return nil
        case .snapshotOffer: return nil
        default: return message
        }
    }

    private mutating func admitted(_ request: AppendRequest, of message: RaftMessage, at place: Int)
        -> AppendRequest?
    {
        let (group, lastIndex) = (message.group, slots[place].outline.lastIndex)
        guard request.previousIndex <= lastIndex else {
            guard let intake = isolation.intake, intake.refusedIn[group] == message.term,
                !intake.admitsData(of: group, at: ticks)
            else { return request }
            // After a rejection the leader would send its whole window again, with every heartbeat.
            noteMissed(request.commitIndex, of: group)
            return nil
        }
        for (offset, entry) in request.entries.enumerated() where entry.index > lastIndex {
            guard case .command(let command) = entry.payload, addsData(command) else { continue }
            if isolation.intake?.admitsData(of: group, at: ticks) == true {
                isolation.intake?.takenBytes += command.count
                continue
            }
            isolation.intake?.refusedIn[group] = message.term
            noteMissed(request.commitIndex, of: group)
            var kept = request
            kept.entries.removeSubrange(offset...)
            return kept
        }
        return request
    }

    private mutating func noteMissed(_ index: LogIndex, of group: GroupID) {
        isolation.missed[group] = max(index, isolation.missed[group] ?? .zero)
    }
}
