import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import StorageEngine

/// Something that the consensus thread of a node is told.
indirect enum Notice {
    case messages(NodeMessages, from: NodeID)
    case durable([InGroup<AppendTicket>])
    case applied(AppliedReport)
    case persisted(seat: Int, through: LogIndex)
    /// The node's log is too long.
    case truncationWanted(seat: Int, spare: LogIndex, surplus: LogIndex)
    case fetched(seat: Int, FetchedEntries)
    case damaged(seat: Int, ClosedRange<LogIndex>)
    case stateDistrusted(seat: Int)
    case snapshotMade(seat: Int, SnapshotID, LogIndex?)
    case snapshotEnded(seat: Int, SnapshotID, SnapshotInstallOutcome)
    case propose(NodeProposal)
    case read(seat: Int, token: UInt64, deadline: MonotonicTime)
    case configure(seat: Int, ConfigurationRequest)
    case transfer(seat: Int, ReplicaID?)
    /// The reconciler's read of group 0 is served: how the groups stood before.
    case looked(seat: Int, [GroupView])
    case order(GroupOrder)
    case placementRead(PlacementProcess.Read)
    case leaderMove(LeaderMove)
    /// A promise has been made, or has run out: the group's deadline is another.
    case promised(seat: Int)
}

/// A machine of the cluster: its disk, which survives, and the process that runs on it.
final class Node {
    let number: Int
    let zone: ZoneID
    var isUp = false
    /// Rises with each start and each stop.
    var life = 0
    /// Never brought forward while the process lives: what was due meanwhile, its ticks too, has been
    /// put off until then.
    var pausedUntil: UInt64 = 0
    var ailment: Ailment?
    var isHung: Bool { ailment?.kind.stall != nil }

    // Clocks.
    /// Microseconds by which the wall clock is off.
    var skew: Int64 = 0
    /// Parts per million by which the monotonic clock runs fast.
    var driftPPM: Int64 = 0
    /// Since when it does, and by how many microseconds it was ahead then.
    var driftsSince: UInt64 = 0
    var clockAhead: Int64 = 0
    var lastReading: UInt64 = 0

    // The disk.
    var device = MemoryLogDevice()
    var incarnation: UInt64 = 0
    /// The highest incarnation that a rollback of the volume has undone.
    var incarnationRolledBack: UInt64 = 0
    /// What its starts have drawn, the last one first.
    var starts: [UInt64] = []
    /// In truth, whatever the disk says: no two starts draw the same.
    var startsEver: UInt64 = 0
    /// Something befell it that no disk may do.
    var isDiskDamaged = false
    var syncDelay: UInt64 = 0
    var isFull = false
    var crashes = CrashHistory()
    var images: [DiskImage] = []
    /// A log has been begun on this disk: an empty device has forgotten it.
    var hasLog = false
    var seats: [Seat] = []
    /// The revision of group 0 up to which its seats follow the placements.
    var hostedRevision: UInt64 = 0

    // The process.
    var core: MultiRaft?
    /// `core != nil`, which would copy the core.
    var hasCore = false
    /// The core at an earlier moment of this life.
    var earlier: MultiRaft?
    var log: ReplicatedLog?
    var notices: [Notice] = []
    var isTurnDue = false
    var nextTick: UInt64 = 0
    var logQueue: [AppendBatch] = []
    var logBatch = AppendBatch()
    var isLogBusy = false
    var applyQueue: [(seat: Int, range: CommittedRange)] = []
    var applyBatch: [(seat: Int, range: CommittedRange)] = []
    var isApplyBusy = false
    var proposals: [UInt64: ProposalUnderWay] = [:]
    var reads: [UInt64: ReadUnderWay] = [:]
    var shardReads: [UInt64: (RecordReader?) throws -> Void] = [:]
    /// How the groups stood when the reconciler asked for a read, by its token.
    var looks: [UInt64: [GroupView]] = [:]
    /// Reads that the core was asked for in the turn under way.
    var readsAsked: Set<UInt64> = []
    /// Groups that slept before the ticks of the turn under way.
    var sleepers: [GroupID] = []
    /// Snapshots made here, by group and name; forgotten with the process.
    var snapshots: [(group: Int, id: SnapshotID, image: MachineSnapshot)] = []
    var nextSequence: UInt64 = 1
    /// What the node tells its operators now.
    private(set) var alarms: [InGroup<Alarm>] = []
    var leases = LeaseKeeping()
    var watching = Watching()
    var placement = PlacementProcess()
    var monitor = MonitorProcess()

    init(number: Int, zone: ZoneID) {
        self.number = number
        self.zone = zone
    }

    func countStart() {
        incarnation += 1
        startsEver += 1
        starts = [startsEver] + starts.prefix(Registration.earlierMax)
    }

    var id: NodeID { NodeID(UInt64(number + 1)) }

    func place(of group: GroupID, _ specs: [GroupSpec]) -> Int? {
        seats.firstIndex { specs[$0.group].id == group && $0.isRunning }
    }

    func note(_ change: InGroup<AlarmChange>) {
        switch change.value {
        case .raised(let alarm): alarms.append(InGroup(change.group, alarm))
        case .lowered(let alarm):
            alarms.removeAll { $0.group == change.group && $0.value == alarm }
        }
    }

    /// The process's memory.
    func forget() {
        log = nil
        core = nil
        hasCore = false
        earlier = nil
        notices = []
        isTurnDue = false
        logQueue = []
        logBatch = AppendBatch()
        isLogBusy = false
        applyQueue = []
        applyBatch = []
        isApplyBusy = false
        proposals = [:]
        reads = [:]
        shardReads = [:]
        looks = [:]
        readsAsked = []
        sleepers = []
        snapshots = []
        alarms = []
        leases = LeaseKeeping()
        watching = Watching()
        placement = PlacementProcess()
        monitor = MonitorProcess()
        for seat in seats {
            seat.isRunning = false
            seat.last = nil
            seat.earlier = nil
            seat.transfer = nil
            seat.promises = []
            seat.transferAskedIn = nil
        }
    }
}

/// A node's place in one group.
final class Seat {
    let group: Int
    var replica: ReplicaID
    /// From which the replica starts when its log says nothing.
    var addressBook: Configuration
    let machine: any StateMachine
    /// Its machine is started, and the core has its replica.
    var isRunning = false
    /// The replica when it was last looked at.
    var last: Glance?
    /// The replica at an earlier moment of this life.
    var earlier: RaftGroup?
    /// What the disk holds of the log, as the simulator knows it.
    var ledger = Ledger()
    /// What the disk held before it was lost.
    var ledgerBeforeLoss: Ledger?
    /// The disk has forgotten what the replica had promised on the strength of it, and does not know.
    var forgetting: Forgetting?
    var mayGoUnnoticed: Bool { if case .unneededEnd? = forgetting { true } else { false } }
    /// The same as far as the process can know: what was damaged since its start is not in it.
    var known = Ledger()
    /// Works that are written and not synced.
    var unsynced: [AppendWork] = []
    /// By term, the last entry that it has acknowledged to the term's leader, whatever the disk says now.
    var acknowledged: [Term: LogIndex] = [:]
    /// *Seated*: its beginning is durable in the log (`ReplicatedLog.declareComplete`).
    var hasBegun = false
    /// Where the replica stands aside for good: another seat takes its place.
    var isGivenUp = false
    /// It knows that it is a member no more.
    var isFoundRemoved = false
    /// A lost replica's successor, whom no configuration names yet.
    var isWanted = false
    var givenAt: UInt64 = 0
    /// The state on the disk is gone or cannot be read.
    var mustRebuild = false
    /// The state was damaged, found or not, or is gone, and no snapshot has taken its place; a log from
    /// the beginning makes it anew.
    var stateIsAmiss = false
    /// A majority of the others had another digest: remembered on the disk until a snapshot is there.
    var isDistrusted = false
    /// The index of the last snapshot that replaced a distrusted state. Earlier states may have its damage.
    var repairedAt: LogIndex?
    /// Something is damaged in the engine, which stays so whatever is written over it, until a new one
    /// takes its place.
    var engineIsDamaged = false
    /// The disk has been damaged, or exchanged: its log may come back with anything.
    var isHarmed = false
    /// The snapshot that the state was last made of; as durable as the state.
    var installed: SnapshotMetadata?
    /// In force when the replica was last seen.
    var configuration: Configuration
    /// The snapshot that is being fetched.
    var transfer: SnapshotID?
    /// Ticks at which what was promised to clients runs out, ascending.
    var promises: [UInt64] = []
    /// The term in which somebody last asked it to hand over, as a leader.
    var transferAskedIn: Term?

    init(group: Int, replica: ReplicaID, addressBook: Configuration, machine: any StateMachine) {
        self.group = group
        self.replica = replica
        self.addressBook = addressBook
        configuration = addressBook
        self.machine = machine
    }
}

/// How a disk forgets without knowing it, so that only the peers can find it out.
enum Forgetting: Equatable {
    /// It has come back as it was in this incarnation.
    case rolledBack(to: UInt64)
    /// The newest that its log held is gone, and looks as if it had never been synced. It may all come back
    /// with what a leader sends.
    case lostEnd
    /// The same, and nobody needs it: those who have the last of it that was committed decide without the
    /// replica, and nobody who leads counts on the rest. So it need not be found out.
    case unneededEnd(CommittedPlace)
}

/// A volume as it was at a stop.
struct DiskImage {
    var device: MemoryLogDevice
    var incarnation: UInt64
    var starts: [UInt64]
    var seats: [SeatImage]

    struct SeatImage {
        var replica: ReplicaID
        var registers: RegisterState?
        var engine: MemoryEngine?
        var ledger: Ledger
        var installed: SnapshotMetadata?
        var hasBegun: Bool
        /// The daemon records this in the data directory, so it is rolled back with the state.
        var isDistrusted = false
    }
}

/// Whose request is under way, by the number among its kind.
enum Asker {
    case client(Int)
    case session(Int)
    case writer(Int)
    case holder(Int)
    /// Nobody waits for what comes of it.
    case steward
    /// What the lease clock of a node has decided.
    case clock(node: Int, LeaseCommand)
    /// A `MinorityProbe`.
    case probe(Int)
    case caller((WorkOutcome) -> Void)
}

struct ProposalUnderWay {
    var seat: Int
    var asker: Asker
    var serial: Int
}

struct ReadUnderWay {
    var seat: Int
    var client: Int
    var serial: Int
    var request: WorkRequest
}

extension Node {
    /// Reads the core in place. A copy costs more than most events.
    func withCore<Value>(_ read: (inout MultiRaft) -> Value?) -> Value? {
        hasCore ? read(&core!) : nil
    }

    var ticks: UInt64? { withCore { $0.ticks } }
}
