import Consensus
import MultiRaft
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// What consensus is told. Its `MultiRaft` owns every group; nobody else touches one.
enum NodeEvent: Sendable {
    case propose(NodeProposal)
    case read(GroupID, ReadWaiter)
    /// As a read, but of nothing that is on disk.
    case confirm(GroupID, ConfirmWaiter)
    case peer(NodeMessages, from: NodeID)
    /// The log holds these durably, and everything of lower tickets.
    case durable([InGroup<AppendTicket>])
    case applied(AppliedReport)
    /// Group 0 has applied something that its followers must look at.
    case systemChanged
    case fetched(GroupID, FetchedEntries)
    /// The leader of the group is to hand over.
    case transfer(GroupID, LeaderTransfer)
    /// The engine has this on disk.
    case persisted(GroupID, through: LogIndex)
    case truncationWanted(GroupID, spare: LogIndex, surplus: LogIndex)
    /// Nil: it could not be made.
    case snapshotMade(GroupID, SnapshotID, at: LogIndex?)
    case snapshotEnded(GroupID, SnapshotID, SnapshotInstallOutcome)
    /// A lease of the group may have ended then: it must be awake. Nil: it has none.
    case wakeDeadline(GroupID, MonotonicTime?)
    /// A replica comes to this node, or leaves it. `done` must not block.
    indirect case opened(RaftGroup, done: @Sendable () -> Void)
    case closed(GroupID, done: @Sendable () -> Void)
    /// For what is asked seldom: runs within the turn, and must not block.
    case tell(@Sendable (inout MultiRaft) -> Void)
}

/// A read that waits for its index; `run` is called once, on a reading thread, on `loop` or, to fail, within a
/// turn of consensus.
struct ReadWaiter: Sendable {
    /// Of `enduringNanoseconds`.
    var deadline: UInt64
    /// When the node was asked, and had not yet asked its leader; of the same clock.
    var asked: UInt64
    /// Set for a brief read (`LoopReads`).
    var loop: (any EventLoop)?
    var run: @Sendable (Result<RecordReader, NodeError>) -> Void
}

/// `done` is called once, within a turn of consensus, and must not block.
struct LeaderTransfer: Sendable {
    var target: NodeID
    var done: @Sendable (Result<Void, LeaderTransferError>) -> Void
}

/// Waits until this node has applied what a linearizable read would have to see. `run` is called
/// once, within a turn of consensus, and must not block: scans of any client may keep the reading
/// threads, and must not keep a lease from being kept alive.
struct ConfirmWaiter: Sendable {
    /// Of `enduringNanoseconds`.
    var deadline: UInt64
    var run: @Sendable (Result<Void, NodeError>) -> Void
}
