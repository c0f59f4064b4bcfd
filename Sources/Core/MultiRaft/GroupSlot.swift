import Consensus
import Primitives

/// A group on this node, and what the node keeps for it.
struct GroupSlot: Sendable {
    /// Changed by `tell` and `pass` only.
    private(set) var raft: RaftGroup
    /// Of `raft`, after its latest event.
    private(set) var outline = GroupOutline()
    /// The first term that this replica has led since the slot was created.
    private(set) var firstTermLed: Term?
    /// The one in force.
    var configuration: Configuration
    /// Of the configuration in force.
    var seats: [Seat] = []
    /// Of replicas outside it, the latest last: those that spoke, or were members before.
    var learned: [Seat] = []
    /// It is a member without a vote.
    var isLearner = false
    /// Nodes of the configuration but this one, ascending.
    var peerNodes: [NodeID] = []
    /// It has been told `started`.
    var hasBegun = false
    /// The place in `MultiRaft.active`; nil: asleep, or not begun.
    var activePosition: Int?
    /// The tick at which the group is woken, whatever else happens.
    var wakeDeadline: UInt64?
    /// The node that led this term has started anew, and so leads it no more.
    var termLostByRestart: Term?
    /// The latest term in which this leader began a transfer because it is being removed.
    var removalTransferTerm: Term?
    /// One for each order that waits for the voters to show progress.
    var barriers: [OrderBarrier] = []
    /// The latest term in which this leader began a transfer because it is drained.
    var drainTransferTerm: Term?
    /// The commits that other nodes wait for, as far as this replica has learned that as leader.
    var awaited = AwaitedCommits()

    var proposals = GroupProposals()
    var reads = GroupReads()
    /// Is in `MultiRaft.waiting`.
    var isWaiting = false
    /// Is in `NodeEffects.touched` of this turn.
    var isTouched = false
    /// Its `GroupReport` may have changed since it was last in `NodeEffects.touched`. Most events of reads change none.
    var hasNewReport = true

    /// As the state machine was last reported to stand.
    var appliedIndex: LogIndex
    var appliedTerm: Term = .zero
    var newestStamp: UInt64 = 0
    var snapshotFetch: SnapshotMetadata?

    struct Seat: Sendable {
        let replica: ReplicaID
        let node: NodeID
    }

    init(_ raft: RaftGroup) {
        self.raft = raft
        configuration = raft.configuration
        appliedIndex = raft.appliedIndex
        followRaft()
    }

    /// Tells the group what happened, where it is: a copy of so large a value costs more than most
    /// events do.
    mutating func tell(_ event: (inout RaftGroup) -> Effects) -> Effects {
        defer { followRaft() }
        return event(&raft)
    }

    mutating func setSickNodes(_ nodes: [NodeID]) { raft.sickNodes = nodes }

    mutating func setDetouredNodes(_ nodes: [NodeID]) { raft.detouredNodes = nodes }

    mutating func leaderLease(at now: MonotonicTime) -> (Term, LogIndex)? {
        raft.holdsLeaderLease(at: now) ? (raft.term, raft.configurationIndex) : nil
    }

    private mutating func followRaft() {
        let (commitIndex, lastIndex) = (outline.commitIndex, outline.lastIndex)
        outline.follow(&raft)
        if commitIndex != outline.commitIndex || lastIndex != outline.lastIndex {
            hasNewReport = true
        }
        if firstTermLed == nil, outline.role == .leader { firstTermLed = outline.term }
    }

    mutating func pass(_ quietTicks: Int, now: MonotonicTime?) {
        raft.quietTicksPassed(quietTicks, now: now)
    }

    /// Changes nothing; asked where it is, as in `tell`.
    mutating func quietTicks(lostNodes: [NodeID]) -> Int { raft.quietTicks(lostNodes: lostNodes) }

    mutating func keepsQuorum(without nodes: [NodeID]) -> Bool { raft.keepsQuorum(without: nodes) }

    mutating func sleepsBeside(_ node: NodeID) -> Bool { raft.sleepsBeside(node) }

    /// Something waits that a leader, or a turn, could move on.
    var hasWaiting: Bool {
        !proposals.held.isEmpty || !proposals.forwardedHere.isEmpty || !reads.new.isEmpty
    }
}
