import Primitives
import RecordModel
import RecordStore

/// The state machine of one group on one node, as the simulator drives it: it survives a stop as
/// its disk does.
protocol StateMachine: AnyObject {
    var appliedIndex: LogIndex { get }
    var appliedTerm: Term { get }
    /// Of everything applied, at `appliedIndex`: the same on every replica.
    var digest: UInt64 { get }
    /// At or above the stamps of everything applied.
    var newestTimestamp: HybridTimestamp { get }
    /// The configuration entry applied last; nil when there was none.
    var configuration: (index: LogIndex, encoded: Bytes)? { get }

    /// Applies entries that follow `appliedIndex`; earlier ones are skipped.
    func apply(_ entries: [LogEntry]) throws(MachineFailure) -> [MachineAnswer]

    /// Makes all that was applied durable.
    func flush() throws(MachineFailure)

    /// What a restart after a crash now would go on from, at least.
    func persistedIndex() throws(MachineFailure) -> LogIndex

    /// Whether its state can be handed on, so that the group's log need not stay whole.
    var makesSnapshots: Bool { get }

    /// The state as a snapshot; nil where the machine makes none.
    func snapshot() throws(MachineFailure) -> MachineSnapshot?

    /// The process ends.
    /// - Parameter seed: decides what of the unflushed state is kept.
    func stop(seed: UInt64)

    /// Starts over what `stop` left.
    func start() throws(MachineFailure)

    /// The disk is empty.
    func wipe()
}

/// The state cannot be used, or not now; the node stops.
struct MachineFailure: Error, CustomStringConvertible {
    /// The state is gone or cannot be trusted: it must be made anew.
    var isLoss: Bool
    var description: String
}

/// What applying one command gave, for whoever proposed it.
struct MachineAnswer {
    var index: LogIndex
    var proposal: ProposalID
    var answer: WorkloadAnswer
}

/// What a client is told.
enum WorkloadAnswer: Hashable, Sendable {
    case key(KeyAnswer)
    case store(StoreReply)
    /// Of a batch of records.
    case batch(BatchAnswer)
    /// Of any command in a shard.
    case shard(TransactionResponse)
    /// A command with nothing to tell but that it was done.
    case done
    /// The command was refused, for good.
    case refused
    /// The command was refused for as long as an alarm stands.
    case declined
}

enum MachineSnapshot: Sendable {
    case registers(RegisterState)
    /// Read part by part while it is fetched.
    case records(GroupSnapshot)

    var appliedIndex: LogIndex {
        switch self {
        case .registers(let state): state.appliedIndex
        case .records(let snapshot): snapshot.appliedIndex
        }
    }
}
