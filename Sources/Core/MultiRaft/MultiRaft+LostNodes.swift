import Consensus
import Primitives

// A node is lost: groups that it led need another leader, and groups led from here may have lost
// their quorum; those that have one without it sleep on. They are told one after the other, within an election
// timeout where the machine keeps up: no more campaign at once than `campaignsMax`, and fewer where it does
// not (`Pace`), since whoever asks for a group would wait behind all that do. A group that is awake waits for no
// turn: clients may wait for it, and its own timeout would make it campaign anyway, only later.
//
// For each group the survivors agree, without a word, on who is told first and so campaigns first:
// the member of the highest priority, then one that the group's number picks. The others are told
// later, or when the first asks for their vote: so votes are not split, and the load is shared.
extension MultiRaft {
    /// - Parameter hasRestarted: the node lives, and leads none of what it led.
    /// - Returns: how many groups are to be told.
    mutating func scheduleWakes(because lost: NodeID, hasRestarted: Bool) -> Int {
        let timeout = UInt64(settings.electionTimeoutTicks)
        // The others may have heard it up to so much later, and would refuse until they miss it, too.
        let first = ticks + UInt64(settings.signOfLifeTicks)
        var wakes: [WakeQueue.Wake] = []
        for place in slots.indices {
            let tick: UInt64
            if slots[place].outline.role == .leader {
                guard !hasRestarted, doubtsQuorum(place, without: lost) else { continue }
                tick = first + generator.next() % max(1, timeout / 2)
            } else {
                guard leaderNode(place) == lost else { continue }
                if hasRestarted { slots[place].termLostByRestart = slots[place].outline.term }
                tick =
                    campaignsFirst(place, without: lost)
                    ? first + generator.next() % max(1, timeout * 2 / 5) : first + timeout * 7 / 10
            }
            wakes.append(
                WakeQueue.Wake(
                    tick: tick, group: slots[place].raft.group, reason: .nodeLost(lost)))
        }
        wakes.sort { ($0.tick, $0.group) < ($1.tick, $1.group) }
        self.wakes.append(wakes)
        urgentWakes.append(wakes.filter { !isAsleep($0.group) })
        return wakes.count
    }

    private func campaignsFirst(_ place: Int, without lost: NodeID) -> Bool {
        let configuration = slots[place].configuration
        let group = UInt64(slots[place].raft.group.rawValue)
        let first = configuration.members.filter { member in
            guard configuration.voters.incoming.contains(member.replica), member.node != lost
            else { return false }
            return member.node == node || peerIndex(member.node).map { peers[$0].isHeard } == true
        }.max { a, b in
            func rank(_ member: Member) -> (UInt8, UInt64, ReplicaID) {
                var mixer = SeededGenerator(seed: group << 32 ^ member.replica.rawValue)
                return (member.priority, mixer.next(), member.replica)
            }
            return rank(a) < rank(b)
        }
        return first?.replica == slots[place].raft.replica
    }

    /// Groups that are told of a lost node and have no leader yet, on each node.
    static let campaignsMax = 128
    /// So many may be, though the node does not keep up: they need not be the reason.
    static let campaignsMin = 8

    mutating func wakeDue() {
        campaigns.removeAll { campaign in
            guard ticks < campaign.until, let place = places[campaign.group] else { return true }
            return slots[place].outline.leader != nil
        }
        // No sooner: most of what a campaign costs comes after it, until its group sleeps again.
        campaignPace.keptUp(at: ticks, for: settings.electionTimeoutTicks)
        while campaigns.count < campaignPace.most, let due = wakes.popFirst(at: ticks) { tell(due) }
        while let due = urgentWakes.popFirst(at: ticks) { tell(due) }
    }

    private mutating func tell(_ due: WakeQueue.Wake) {
        guard let place = places[due.group], stillHolds(due.reason, place) else { return }
        step(at: place) { $0.woken(due.reason) }
        guard case .nodeLost = due.reason, slots[place].outline.leader == nil else { return }
        // One that can elect nobody must not keep the others waiting.
        let until = ticks + UInt64(max(1, settings.electionTimeoutTicks / 2))
        campaigns.append((due.group, until))
    }

    private mutating func stillHolds(_ reason: WakeReason, _ place: Int) -> Bool {
        switch reason {
        case .nodeLost(let lost):
            // The node may be back: a leader that has merely paused still leads.
            slots[place].outline.role == .leader
                ? isLost(lost) && doubtsQuorum(place, without: lost)
                : leaderNode(place) == lost && leaderIsLost(place)
        case .nodeHeard(let node): !isLost(node) && slots[place].sleepsBeside(node)
        case .request, .deadline: true
        }
    }

    /// Whether a leader asleep has to look whether it has a quorum without this node, and all others
    /// that are not heard.
    private mutating func doubtsQuorum(_ place: Int, without lost: NodeID) -> Bool {
        guard slots[place].activePosition == nil, slots[place].peerNodes.contains(lost) else {
            return false
        }
        let unheard = peers.filter { !$0.isHeard }.map(\.node)
        return !slots[place].keepsQuorum(without: unheard)
    }

    /// A node is back. Groups led from here that went to sleep without it, or do so in the tick
    /// under way, are told from the next tick on, within an election timeout: all at once would hold
    /// up whatever the node wants first.
    mutating func scheduleWakes(becauseHeard node: NodeID) {
        var wakes: [WakeQueue.Wake] = []
        for place in slots.indices
        where slots[place].outline.role == .leader && slots[place].peerNodes.contains(node) {
            wakes.append(
                WakeQueue.Wake(
                    tick: ticks + 1 + generator.next() % UInt64(settings.electionTimeoutTicks),
                    group: slots[place].raft.group, reason: .nodeHeard(node)))
        }
        wakes.sort { ($0.tick, $0.group) < ($1.tick, $1.group) }
        self.wakes.append(wakes)
    }

    /// Nodes from which nothing has been heard for an election timeout.
    var lostNodes: [NodeID] {
        let (now, timeout) = (ticks, UInt64(settings.electionTimeoutTicks))
        var lost: [NodeID] = []
        for at in peers.indices where !peers[at].isHeard && now - peers[at].lastHeard > timeout {
            lost.append(peers[at].node)
        }
        return lost
    }

    private func isLost(_ node: NodeID) -> Bool {
        peerIndex(node).map { !peers[$0].isHeard } ?? false
    }

    /// Whether what the group takes for its leader cannot be that any more.
    private func leaderIsLost(_ place: Int) -> Bool {
        guard let leader = leaderNode(place), leader != node else { return false }
        return isLost(leader) || slots[place].termLostByRestart == slots[place].outline.term
    }

    /// A group whose turn to be told has not come: whoever asks for its vote, or for anything, must
    /// not hear that its leader is well.
    mutating func wakeIfLeaderIsLost(_ place: Int) {
        guard slots[place].activePosition == nil, leaderIsLost(place),
            let leader = leaderNode(place)
        else { return }
        step(at: place) { $0.woken(.nodeLost(leader)) }
    }

    /// A group has fallen asleep: a late word of a lost leader has put it to sleep, or a leader has
    /// counted on a member whose node has been lost since its last word.
    mutating func tellOfLossBefore(_ place: Int) {
        let lost: NodeID?
        if slots[place].outline.role == .leader {
            let unheard = peers.filter { !$0.isHeard }.map(\.node)
            lost = unheard.first { doubtsQuorum(place, without: $0) }
        } else {
            lost = leaderIsLost(place) ? leaderNode(place) : nil
        }
        guard let lost else { return }
        let wake = WakeQueue.Wake(
            tick: ticks + 1, group: slots[place].raft.group, reason: .nodeLost(lost))
        wakes.append([wake])
    }
}
