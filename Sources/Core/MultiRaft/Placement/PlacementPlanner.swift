import Consensus
import Primitives

/// Decides which nodes hold the replicas of created keyspaces, and which lead them (docs/operations/capacity.md). It
/// keeps no state: every move is in the placements, so any leader of group 0 can continue.
///
/// A voluntary move spreads its keyspace more evenly over the zones, or empties a drained node, or keeps the zones and lowers the sum of
/// the squares of the nodes' weights. Each of these makes progress that no later one undoes, so the planner ends.
package struct PlacementPlanner: Sendable {
    package struct Node: Hashable, Sendable {
        package enum Condition: Sendable {
            /// May get replicas.
            case available
            /// Keeps its replicas, and gets none: it has been silent or sick for a moment, or is a standby or a learner.
            case idle
            /// Silent or sick for long. A replica that is joining there is given up.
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
        private let knownHealth: NodeHealth?

        var health: NodeHealth {
            knownHealth
                ?? NodeHealth([.idle, .down, .lost].contains(condition) ? .unreachable : .healthy)
        }

        /// - Parameter health: nil takes an idle, down or lost node for unreachable, and any other for healthy.
        package init(_ id: NodeID, zone: ZoneID, _ condition: Condition, health: NodeHealth? = nil)
        {
            knownHealth = health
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
        var joining = Copies()
        /// False if it has not reported lately. Its weight is then a guess.
        var isMeasured = true
        /// The size of the largest replica that it can take; negative if it can take none.
        var roomBytes = Int64.max
    }

    /// The replicas that are joining.
    struct Copies: Sendable {
        var small = 0
        var large = 0
        var bytes: Int64 = 0
        var smallBytes: Int64 = 0

        var count: Int { small + large }

        mutating func add(_ sign: Int, bytes: UInt64, isSmall: Bool) {
            if isSmall { small += sign } else { large += sign }
            self.bytes += Int64(sign) * Int64(bytes)
            if isSmall { smallBytes += Int64(sign) * Int64(bytes) }
        }
    }

    /// The latest copy of a group that made no progress.
    struct FailedCopy: Sendable {
        var replica: ReplicaID
        var node: NodeID
        /// Failures in a row.
        var count: Int
    }

    /// Replicas that may be joining at once. Each takes a snapshot's worth of disk and network.
    package static let joiningMax = 4
    /// The same for one node.
    static let joiningPerNodeMax = 1
    /// Further replicas of at most `weightMin` that may be joining for a repair or a drain. Their time goes on round
    /// trips and not on data.
    package static let smallJoiningMax = 64
    package static let smallJoiningPerNodeMax = 32
    /// Bounds the bytes of a node's small copies.
    static let smallJoiningBytesMax: Int64 = 128 << 20
    /// The weight of a smaller replica, so that empty keyspaces are spread by their number.
    package static let weightMin: Int64 = 32 << 20

    let usage: ClusterUsage?
    /// `ZonePolicy.zonesMin`, or 1 during an override.
    var zonesMin: UInt8?
    var failures: [GroupID: FailedCopy] = [:]
    /// Replicas on healthy nodes that autopilot rebuilds, because they are behind and apply nothing.
    var stuck: [GroupID: NodeID] = [:]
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
    private var joining = Copies()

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
        for index in repairOrder {
            if let next = repaired(index, revision) { change(index, to: next) }
        }
        let zones = Set(available.map { hosts[$0].node.zone }).count
        for index in placements.indices where hasCapacity || isSmall(index) {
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

    var hasCapacity: Bool { joining.count < Self.joiningMax }

    func bytes(of index: Int) -> UInt64 { usage?.groups[placements[index].group]?.bytes ?? 0 }

    /// False while its size is unknown.
    private func isSmall(_ index: Int) -> Bool {
        weights[index] <= Self.weightMin
            && usage?.groups[placements[index].group]?.isMeasured == true
    }

    func health(of node: NodeID, in group: GroupID) -> ReplicaHealth {
        offsets[node].map { hosts[$0].node.health[group] } ?? .unreachable
    }

    package func safety(of placement: Placement) -> GroupSafety {
        placement.safety(zonesMin: zonesMin) { node in
            .init(
                node, zone: offsets[node].map { hosts[$0].node.zone } ?? .unknown,
                health(of: node, in: placement.group))
        }
    }

    func offset(of node: NodeID) -> Int? { offsets[node] }

    func condition(of node: NodeID) -> Node.Condition? {
        offsets[node].map { hosts[$0].node.condition }
    }

    private func admitsCopy(of index: Int, to host: Host) -> Bool {
        let bytes = Int64(bytes(of: index))
        guard host.joining.bytes + bytes <= host.roomBytes else { return false }
        guard isSmall(index) else {
            return joining.large < Self.joiningMax && host.joining.large < Self.joiningPerNodeMax
        }
        return joining.small < Self.smallJoiningMax
            && host.joining.small < Self.smallJoiningPerNodeMax
            && host.joining.smallBytes + bytes <= Self.smallJoiningBytesMax
    }

    /// Whether a move that can wait may begin.
    func isFree(_ target: Int) -> Bool {
        hasCapacity && hosts[target].joining.count < Self.joiningPerNodeMax
    }

    /// nil if the throttle makes the move wait.
    func adding(
        _ target: Int, to index: Int, replacing old: Placement.Replica? = nil, _ revision: UInt64
    ) -> Placement? {
        guard admitsCopy(of: index, to: hosts[target]) else { return nil }
        var next = placements[index]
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
        let (bytes, zones) = (bytes(of: index), zones(of: placement, without: old))
        func fits(_ host: Host) -> Bool {
            bytes <= host.roomBytes && (zone == nil || host.node.zone == zone)
                && placement.replica(on: host.node.id) == nil
        }
        guard let first = best(beside: zones, where: fits) else { return nil }
        let node = hosts[first].node
        guard failures[placement.group]?.node == node.id else { return first }
        return best(beside: zones) {
            fits($0) && $0.node.id != node.id && $0.node.zone == node.zone
        } ?? first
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
            // Without a majority nothing is copied, so it must not hold up other groups.
            if replica.state == .joining, safety(of: placements[index]).isRepairable {
                let (bytes, isSmall) = (bytes(of: index), isSmall(index))
                joining.add(sign, bytes: bytes, isSmall: isSmall)
                if let offset = offsets[replica.node] {
                    hosts[offset].joining.add(sign, bytes: bytes, isSmall: isSmall)
                }
            }
            guard let offset = offsets[replica.node] else { continue }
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
