import Consensus
import MultiRaft
import Primitives

/// The state of a run in which the production planner moves groups between nodes.
///
/// Group 0 stores the placements, and every node has a copy of it. The membership and the measurements are
/// not sent over the simulated network: the planner reads them here, with noise.
struct Placing {
    /// The true demand of one placed group.
    struct Demand {
        var bytes: UInt64
        var requestsPerSecond: Double
    }

    enum Mark { case drained, leaving }

    static let nodes = 7
    static let founders = 3
    /// The last of them is group 0.
    static let specs =
        [GroupSpec(id: GroupID(2), machine: .records, share: 12)]
        + (0..<4).map {
            GroupSpec(id: GroupID(GroupID.firstPlaced + $0), machine: .registers, share: 22)
        } + [GroupSpec(id: .system, machine: .registers, share: 0)]

    var chance: Chance
    /// It is a `SickRun`.
    let hasSickMembers: Bool
    /// The operator may also remove a member. A group can then lose a voter or a zone by right.
    let removesMembers: Bool
    var preferred = ZoneID.unknown
    /// The nodes that the operator drains or removes.
    var marks: [NodeID: Mark] = [:]
    /// When each order of a `SickRun` was first given.
    var plannedAt: [GroupOrder: UInt64] = [:]
    var demands: [GroupID: Demand] = [:]

    /// nil for most runs. The choice takes no random draw, so it leaves the other seeds as they are.
    init?(_ options: SimulationOptions) {
        hasSickMembers = options.seed % 16 == 12 && options.part == nil
        guard options.seed % 16 == 9 || hasSickMembers, options.faults.contains(.membership),
            !options.isTraced
        else {
            return nil
        }
        chance = Chance(seed: options.seed, stream: 40)
        removesMembers = chance.below(4) == 0
        for spec in Self.specs where spec.id.isPlaced { drawDemand(of: spec.id) }
    }

    /// A record store would only make a `SickRun` slower.
    var specs: [GroupSpec] { Self.specs.filter { !hasSickMembers || $0.machine == .registers } }

    mutating func drawDemand(of group: GroupID) {
        demands[group] = Demand(
            bytes: chance.skewed(0...(hasSickMembers ? 80 : 1_000)) << 20,
            requestsPerSecond: Double(chance.skewed(0...2_000)))
    }

    /// Within the error that the planner tolerates.
    mutating func noise() -> Double { 0.96 + Double(chance.below(81)) / 1_000 }
}

/// What a node's placement manager keeps in memory.
struct PlacementProcess {
    /// What follows a linearizable read.
    enum Read {
        /// Of group 0. The view was taken before it.
        case records(GroupView)
        /// Of the placed group, which confirms that this node still leads.
        case leadership(GroupView, record: Placement, over: PlacementSnapshot)

        var view: GroupView {
            switch self {
            case .records(let view), .leadership(let view, _, _): view
            }
        }
    }

    /// By token.
    var reads: [UInt64: Read] = [:]
    /// Groups whose look has not ended. As in the daemon, one look follows another.
    var busy: Set<GroupID> = []
    var usage = ClusterUsage()
}

extension Placement {
    var shown: String {
        "\(replicasWanted) wanted: "
            + replicas.map { "\($0.id) on \($0.node) \($0.state)" }.joined(separator: ", ")
    }
}
