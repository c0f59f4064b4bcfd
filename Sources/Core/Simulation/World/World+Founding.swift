import Consensus
import Primitives
import RecordModel

/// What the founders of a run are like. Drawn from a stream of its own: it moves nothing else.
struct Founding {
    /// Nodes 1 and 2 are in one zone, 3 and 4 in another, and so on; otherwise neighbours differ.
    /// Where zones are shared a quorum may be in too few of them for the rule.
    var zonesAreShared = false
    var zoneRule = ZoneRule.none
    /// Of each founder.
    var priorities: [UInt8]
    /// The record store makes no snapshots of its group.
    var recordsKeepTheirLog = false

    /// All alike, as in a traced run or on a stage.
    init(alike founders: Int) { priorities = Array(repeating: 0, count: founders) }

    init(founders: Int, chance: inout Chance) {
        zonesAreShared = chance.below(2) == 0
        if zonesAreShared && chance.below(2) == 0 {
            // Of three, two are enough for a quorum; of five, three, which two zones may hold.
            zoneRule = ZoneRule(zonesMin: founders == 3 ? 2 : 3)
        }
        let areRanked = chance.below(2) == 0
        priorities = (0..<founders).map { _ in areRanked ? UInt8(chance.below(3)) : 0 }
        // An unused draw, on which the committed seeds depend.
        _ = chance.below(5)
        recordsKeepTheirLog = chance.below(6) == 0
    }

    /// As the daemon founds its groups, for which the reconciler is made: without zone rules, and
    /// with snapshots for whoever joins.
    mutating func suitReconciler() {
        zoneRule = .none
        recordsKeepTheirLog = false
    }

    func zone(of node: Int) -> ZoneID {
        ZoneID(UInt64((zonesAreShared ? node / 2 : node) % 3 + 1))
    }
}

extension World {
    /// The groups' first configurations, known to every founder.
    func found() {
        for group in specs.indices {
            let configuration = founders(of: group)
            checks.groups[group].zoneRules = [(.zero, configuration.zoneRule)]
            if options.isTraced {
                tracers.append(
                    GroupTracer(group: specs[group].id, voters: configuration.voters.incoming))
            }
            for node in nodes[..<founders] {
                let replica = ReplicaID(UInt64(node.number + 1))
                node.seats.append(newSeat(group, replica: replica, configuration))
            }
        }
    }

    private func founders(of group: Int) -> Configuration {
        let members = nodes[..<founders].map { node in
            Member(
                ReplicaID(UInt64(node.number + 1)), node: node.id, zone: node.zone,
                priority: founding.priorities[node.number])
        }
        return Configuration(
            voters: JointConfiguration(incoming: members.map(\.replica)),
            zoneRule: founding.zoneRule, members: members)
    }

    func newSeat(_ group: Int, replica: ReplicaID, _ addressBook: Configuration) -> Seat {
        let machine: any StateMachine =
            switch specs[group].machine {
            case .registers: RegisterMachine()
            case .records, .shard:
                RecordMachine(
                    group: specs[group].id, makesSnapshots: !specs[group].keepsLog,
                    isShard: specs[group].machine == .shard)
            }
        machine.stop(seed: 0)
        return Seat(
            group: group, replica: replica, addressBook: addressBook, machine: machine)
    }
}
