import Primitives

/// How full the cluster is, and how many nodes its load needs (docs/operations/capacity.md). It assumes that further
/// nodes are like the average one, and that the load can be spread evenly.
package struct CapacityEstimate: Sendable {
    package struct Member: Sendable {
        package var node: NodeID
        package var zone: ZoneID
        package var isVoter: Bool
        /// A voter or storage member that is not drained or being removed.
        package var takesReplicas: Bool

        package init(_ node: NodeID, zone: ZoneID, isVoter: Bool, takesReplicas: Bool) {
            self.node = node
            self.zone = zone
            self.isVoter = isVoter
            self.takesReplicas = takesReplicas
        }
    }

    package struct Resource: Sendable {
        package var used = 0.0
        /// Of the measured members that take replicas.
        package var capacity = 0.0
        /// Without the zone that has the most; nil with fewer than two zones.
        package var capacityAfterZoneLoss: Double?
        package var nodesNeeded = 0
    }

    package struct Group: Sendable {
        package struct Replica: Sendable {
            package var node: NodeID
            package var bytes: UInt64
            /// The member's CPU use, divided among its replicas by their requests and entries.
            package var cores: Double
        }

        package var id: GroupID
        package var replicas: [Replica] = []
        package var requestsPerSecond = 0.0
        /// By itself it takes a member above the target, so more nodes cannot help.
        package var isTooLarge = false
        package var isTooBusy = false

        package var bytes: UInt64 { replicas.map(\.bytes).max() ?? 0 }
    }

    package static let targetPercentDefault = 70

    /// In bytes.
    package private(set) var disk = Resource()
    /// In cores.
    package private(set) var cpu = Resource()
    /// In apply threads. Only the busiest of each member counts.
    package private(set) var apply = Resource()
    /// In ascending order.
    package private(set) var groups: [Group] = []
    /// The members that take replicas.
    package let nodes: Int
    package private(set) var nodesNeeded = 0

    /// - Parameter targetPercent: from 1 to 100.
    package init(
        members: [Member], placements: [Placement], usage: ClusterUsage, targetPercent: Int
    ) {
        precondition(1...100 ~= targetPercent, "a target of \(targetPercent)%")
        let target = Double(targetPercent) / 100
        let measured = members.compactMap { member in usage.member(member.node).map { (member, $0) }
        }
        let holders = measured.filter(\.0.takesReplicas)
        let live = placements.filter { !$0.isDeleted }
        let wanted = Dictionary(live.map { ($0.group, $0.replicasWanted) }) { first, _ in first }
        nodes = members.count(where: \.takesReplicas)

        groups = Self.groups(of: measured.map(\.1), target: target).filter {
            !$0.id.isPlaced || wanted[$0.id] != nil
        }
        // A created keyspace can move to the largest disk. Every voter must hold the built-in ones.
        let largest = holders.map(\.1.usableBytes).max() ?? 0
        let smallest = measured.filter(\.0.isVoter).map(\.1.usableBytes).min() ?? 0
        for index in groups.indices {
            let usable = groups[index].id.isPlaced ? largest : smallest
            groups[index].isTooLarge = usable > 0 && Double(groups[index].bytes) > usable * target
        }

        // Replicas that are missing or moving count as they will be.
        let bytes = groups.reduce(0) {
            $0 + Double($1.bytes) * Double(wanted[$1.id] ?? $1.replicas.count)
        }
        disk = Self.resource(bytes, holders.map { ($0.zone, $1.usableBytes) }, target)
        // The clients of a lost zone move to the others at once. Its data does not.
        cpu = Self.resource(
            measured.reduce(0) { $0 + $1.1.coresUsed }, holders.map { ($0.zone, $1.cores) }, target,
            survivesZoneLoss: true)
        apply = Self.resource(
            measured.reduce(0) { $0 + $1.1.applyBusy }, holders.map { ($0.0.zone, 1) }, target)

        let least = max(members.count(where: \.isVoter), wanted.values.max() ?? 1)
        let needed = max(disk.nodesNeeded, cpu.nodesNeeded, apply.nodesNeeded)
        let zones = max(1, Set(members.filter(\.takesReplicas).map(\.zone)).count)
        nodesNeeded = needed > least ? (needed + zones - 1) / zones * zones : least
        // The load of a silent member is unknown, and an autoscaler must not shrink the cluster during an outage.
        if holders.count < nodes { nodesNeeded = max(nodesNeeded, nodes) }
    }

    private static func groups(of members: [MemberUsage], target: Double) -> [Group] {
        var groups: [GroupID: Group] = [:]
        for member in members {
            let entries = member.replicas.reduce(0) { $0 + $1.entriesPerSecond }
            let work = member.replicas.reduce(entries) { $0 + $1.requestsPerSecond }
            for replica in member.replicas {
                // Below one operation per second, the CPU use is background work and belongs to no keyspace.
                let cores =
                    member.coresUsed * (replica.requestsPerSecond + replica.entriesPerSecond)
                    / max(1, work)
                let applyBusy = member.applyBusy * replica.entriesPerSecond / max(1, entries)
                var group = groups[replica.group] ?? Group(id: replica.group)
                group.replicas.append(.init(node: member.node, bytes: replica.bytes, cores: cores))
                group.requestsPerSecond += replica.requestsPerSecond
                if cores > member.cores * target || applyBusy > target { group.isTooBusy = true }
                groups[replica.group] = group
            }
        }
        return groups.values.sorted { $0.id < $1.id }
    }

    /// - Parameter survivesZoneLoss: the nodes needed must also carry the load without one zone, if only just.
    private static func resource(
        _ used: Double, _ capacities: [(zone: ZoneID, amount: Double)], _ target: Double,
        survivesZoneLoss: Bool = false
    ) -> Resource {
        var resource = Resource(used: used, capacity: capacities.reduce(0) { $0 + $1.amount })
        guard resource.capacity > 0 else { return resource }
        let zones = Dictionary(capacities.map { ($0.zone, $0.amount) }, uniquingKeysWith: +)
        var share = target
        if zones.count > 1, let most = zones.values.max() {
            resource.capacityAfterZoneLoss = resource.capacity - most
            if survivesZoneLoss {
                share = min(target, Double(zones.count - 1) / Double(zones.count))
            }
        }
        let each = resource.capacity / Double(capacities.count) * share
        let exact = min(used / each, Double(Int32.max / 2))
        // `rounded(.up)` would need the C maths library, which the pure ring does not link.
        resource.nodesNeeded = Int(exact) + (Double(Int(exact)) < exact ? 1 : 0)
        return resource
    }
}

extension MemberUsage {
    /// The space that its replicas have or can get. Other files on the disk, the log and the reserve are not part of it.
    package var usableBytes: Double { Double(dataBytes) + Double(diskFreeBytes) }
}
