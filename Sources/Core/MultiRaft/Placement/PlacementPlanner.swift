import Consensus
import Primitives

/// Decides which nodes hold the replicas of created keyspaces, and which lead them (docs/operations/capacity.md). It
/// keeps no state: every move is in the placements, so any leader of group 0 can continue.
///
/// A voluntary move adds a zone to its keyspace, or empties a drained node, or keeps the zones and lowers the sum of
/// the squares of the nodes' weights. Each of these makes progress that no later one undoes, so the planner ends.
package struct PlacementPlanner: Sendable {
    package struct Node: Hashable, Sendable {
        package enum Condition: Sendable {
            /// May get replicas.
            case available
            /// Keeps its replicas, and gets none: it has been silent for a moment, or is a standby or a learner.
            case idle
            /// Silent for long. A replica that is joining there is given up.
            case down
            /// As `down`, and autopilot rebuilds its replicas on other nodes of its zone.
            case lost
            /// Gives up its replicas where another node can take them without the loss of a zone.
            case drained
            /// Being removed from the cluster.
            case leaving
        }

        package var id: NodeID
        package var zone: ZoneID
        package var condition: Condition
        /// The groups in which its replica cannot vote.
        package var quarantined: Set<GroupID>

        package init(
            _ id: NodeID, zone: ZoneID, _ condition: Condition, quarantined: Set<GroupID> = []
        ) {
            self.quarantined = quarantined
            self.id = id
            self.zone = zone
            self.condition = condition
        }
    }

    /// A node as it will be once the moves in flight have ended.
    struct Host: Sendable {
        var node: Node
        /// The sum of its replicas' weights, in bytes.
        var weight: Int64 = 0
        /// The part of `weight` that comes from measurements, and is therefore noisy.
        var measuredWeight: Int64 = 0
        /// Requests per second of the groups that it has replicas of, whoever leads them.
        var traffic = 0.0
        var joining = 0
        /// False if it has not reported lately. Its weight is then a guess.
        var isMeasured = true
        /// The size of the largest replica that it can take; negative if it can take none.
        var roomBytes = Int64.max
    }

    /// Replicas that may be joining at once. Each takes a snapshot's worth of disk and network.
    package static let joiningMax = 4
    /// The same for one node.
    static let joiningPerNodeMax = 1
    /// The weight of a smaller replica, so that empty keyspaces are spread by their number.
    package static let weightMin: Int64 = 32 << 20

    let usage: ClusterUsage?
    /// In ascending order of their IDs.
    private(set) var hosts: [Host]
    private(set) var placements: [Placement]
    /// Of one replica of each placement.
    private(set) var weights: [Int64] = []
    /// The requests per second of each placement.
    private(set) var rates: [Double] = []
    /// The offsets in `hosts` of the available nodes, lightest first.
    private(set) var available: [Int] = []
    /// The offsets of the placements that `plan` has changed.
    private(set) var changed: [Int] = []
    private let offsets: [NodeID: Int]
    private var joining = 0

    /// - Parameters:
    ///   - nodes: the members. A replica on any other node is lost.
    ///   - usage: nil takes all replicas for empty.
    package init(nodes: [Node], placements: [Placement], usage: ClusterUsage? = nil) {
        self.usage = usage
        self.placements = placements
        hosts = nodes.sorted { $0.id < $1.id }.map { Self.host($0, usage) }
        offsets = Dictionary(uniqueKeysWithValues: hosts.enumerated().map { ($1.node.id, $0) })
        for index in placements.indices {
            let group = usage?.groups[placements[index].group]
            weights.append(max(Self.weightMin, Int64(group?.bytes ?? 0)))
            rates.append(group?.requestsPerSecond ?? 0)
            count(index, by: 1)
        }
        available = hosts.indices.filter { hosts[$0].node.condition == .available }
        sortAvailable()
    }

    private static func host(_ node: Node, _ usage: ClusterUsage?) -> Host {
        var host = Host(node: node)
        guard let usage else { return host }
        guard let member = usage.member(node.id) else {
            host.isMeasured = false
            return host
        }
        // The built-in keyspaces cannot move. While they are small, voters and storage members count alike.
        let builtIn = member.replicas.filter { !$0.group.isPlaced }.reduce(0) {
            $0 + Int64(usage.groups[$1.group]?.bytes ?? 0)
        }
        host.weight = max(0, builtIn - weightMin)
        host.measuredWeight = host.weight
        host.roomBytes =
            member.isShortOfSpace
            ? -1 : member.spareBytes(keepingPercent: MemberUsage.percentFreeAfterCopy)
        return host
    }

    /// The nodes for a new keyspace: in as many zones as possible, and otherwise the lightest.
    ///
    /// - Returns: fewer than `count` if fewer nodes are available.
    package func nodes(forNew count: Int) -> [NodeID] {
        choose(count, withRoom: .min).map(\.id)
    }

    /// A node that a new shard needs, and that lacks the space for it.
    package struct Shortage: Error, Hashable, Sendable {
        package var node: NodeID
        package var spareBytes: Int64
    }

    /// The same for a shard that a split or merge fills. It does not give up a zone to find the space.
    ///
    /// - Parameter bytes: that each of its replicas may take.
    package func nodes(forNew count: Int, copying bytes: UInt64) throws(Shortage) -> [NodeID] {
        let (ideal, chosen) = (
            choose(count, withRoom: .min), choose(count, withRoom: Int64(clamping: bytes))
        )
        let zones = Set(chosen.map(\.zone))
        guard chosen.count < ideal.count || zones.count < Set(ideal.map(\.zone)).count else {
            return chosen.map(\.id)
        }
        let short = hosts.filter { ideal.contains($0.node) && $0.roomBytes < bytes }
        guard let host = short.first(where: { !zones.contains($0.node.zone) }) ?? short.first else {
            preconditionFailure("\(chosen) were chosen, though all of \(ideal) have the space")
        }
        throw Shortage(node: host.node.id, spareBytes: max(0, host.roomBytes))
    }

    private func choose(_ count: Int, withRoom bytes: Int64) -> [Node] {
        var chosen: [Node] = []
        while chosen.count < count,
            let next = best(
                beside: chosen.map(\.zone),
                where: { !chosen.contains($0.node) && $0.roomBytes >= bytes })
        {
            chosen.append(hosts[next].node)
        }
        return chosen
    }

    /// The placements to write, with at most one change each. Repairs come first, and balance last.
    ///
    /// - Parameter revision: of group 0, at which the placements were read.
    package mutating func plan(revision: UInt64) -> [Placement] {
        changed = []
        for index in placements.indices {
            if let next = repaired(index, revision) { change(index, to: next) }
        }
        let zones = Set(available.map { hosts[$0].node.zone }).count
        for index in placements.indices where hasCapacity {
            if let next = relocated(index, zones: zones, revision) { change(index, to: next) }
        }
        balance(revision)
        return changed.map { placements[$0] }
    }

    mutating func change(_ index: Int, to next: Placement) {
        count(index, by: -1)
        placements[index] = next
        count(index, by: 1)
        changed.append(index)
        sortAvailable()
    }

    // MARK: - Targets

    var hasCapacity: Bool { joining < Self.joiningMax }

    func offset(of node: NodeID) -> Int? { offsets[node] }

    func condition(of node: NodeID) -> Node.Condition? {
        offsets[node].map { hosts[$0].node.condition }
    }

    /// nil if the throttle makes the move wait.
    func adding(
        _ target: Int, to placement: Placement, replacing old: Placement.Replica? = nil,
        _ revision: UInt64
    ) -> Placement? {
        guard hasCapacity, hosts[target].joining < Self.joiningPerNodeMax else { return nil }
        var next = placement
        next.replicas.append(
            .init(
                Placement.replicaID(revision), on: hosts[target].node.id, .joining,
                replaces: old?.id))
        #if PlantedBugs
            if PlantedBug.active == .moveRemovesFirst, let old { next.set(.leaving, of: old.id) }
        #endif
        return next
    }

    /// The offset of the best node for another replica of a placement.
    ///
    /// - Parameter zone: nil for any.
    func target(for index: Int, replacing old: Placement.Replica? = nil, in zone: ZoneID? = nil)
        -> Int?
    {
        let placement = placements[index]
        let bytes = usage?.groups[placement.group]?.bytes ?? 0
        return best(beside: zones(of: placement, without: old)) {
            bytes <= $0.roomBytes && (zone == nil || $0.node.zone == zone)
                && placement.replica(on: $0.node.id) == nil
        }
    }

    /// One for each serving replica.
    func zones(of placement: Placement, without old: Placement.Replica? = nil) -> [ZoneID] {
        placement.replicas.compactMap { replica in
            guard replica.state == .serving, replica.id != old?.id else { return nil }
            return offsets[replica.node].map { hosts[$0].node.zone }
        }
    }

    /// The lightest node of the zones that are least often among `zones`.
    private func best(beside zones: [ZoneID], where isAllowed: (Host) -> Bool) -> Int? {
        var best: (offset: Int, sharing: Int)?
        for offset in available {
            let sharing = zones.count { $0 == hosts[offset].node.zone }
            guard sharing < best?.sharing ?? .max, isAllowed(hosts[offset]) else { continue }
            if sharing == 0 { return offset }
            best = (offset, sharing)
        }
        return best?.offset
    }

    private mutating func sortAvailable() {
        available.sort { [hosts] in (hosts[$0].weight, $0) < (hosts[$1].weight, $1) }
    }

    private mutating func count(_ index: Int, by sign: Int) {
        let (replicas, weight) = (placements[index].replicas, weights[index])
        for replica in replicas {
            if replica.state == .joining { joining += sign }
            guard let offset = offsets[replica.node] else { continue }
            if replica.state == .joining { hosts[offset].joining += sign }
            let isReplaced = replicas.contains { $0.replaces == replica.id }
            guard replica.state == .joining || replica.state == .serving && !isReplaced else {
                continue
            }
            hosts[offset].weight += Int64(sign) * weight
            hosts[offset].traffic += Double(sign) * rates[index]
            if weight > Self.weightMin { hosts[offset].measuredWeight += Int64(sign) * weight }
        }
    }
}
