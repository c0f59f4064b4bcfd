import WireProtocol

/// The output of `spinectl capacity`. Shards are added up under their keyspace.
struct CapacityReport: Encodable {
    struct Resource: Encodable {
        var used: Double
        var capacity: Double
        /// The free share of the capacity; negative if the load exceeds it.
        var headroom: Double?
        var headroomAfterZoneLoss: Double?
        var nodesNeeded: UInt32?

        init(_ wire: Spine_V1_ResourceUse, isOfCluster: Bool) {
            func free(of capacity: Double) -> Double? {
                capacity > 0 ? 1 - wire.used / capacity : nil
            }
            (used, capacity) = (wire.used, wire.capacity)
            headroom = free(of: wire.capacity)
            headroomAfterZoneLoss = free(of: wire.capacityAfterZoneLoss)
            nodesNeeded = isOfCluster ? wire.nodesNeeded : nil
        }
    }

    struct Member: Encodable {
        var id: String
        var name: String
        var zone: String
        var measured: Bool
        var replicas: UInt32?
        var leaders: UInt32?
        var disk: Resource?
        var cpu: Resource?
        var apply: Resource?
        var estimate: Charge?

        init(_ wire: Spine_V1_MemberCapacity, _ tariff: Tariff?) {
            (id, name, zone, measured) = (hexadecimal(wire.id), wire.name, wire.zone, wire.measured)
            estimate = tariff?.charge(of: wire)
            guard measured else { return }
            (replicas, leaders) = (wire.replicas, wire.leaders)
            disk = Resource(wire.disk, isOfCluster: false)
            cpu = Resource(wire.cpu, isOfCluster: false)
            apply = Resource(wire.apply, isOfCluster: false)
        }
    }

    struct Keyspace: Encodable {
        var name: String
        var shards: Int
        /// Of one replica of each shard.
        var bytes: UInt64
        var replicatedBytes: UInt64
        var requestsPerSecond: Double
        var cores: Double
        /// The shards, or the keyspace itself, that more nodes cannot help.
        var tooLarge: [String]
        var tooBusy: [String]
        var estimate: Charge?

        init(
            _ name: String, _ groups: [Spine_V1_GroupCapacity],
            _ members: [Spine_V1_MemberCapacity], _ tariff: Tariff?
        ) {
            let replicas = groups.flatMap(\.replicas)
            self.name = name
            shards = max(1, groups.count { $0.name != name })
            bytes = groups.reduce(0) { $0 + $1.bytes }
            replicatedBytes = replicas.reduce(0) { $0 + $1.bytes }
            requestsPerSecond = groups.reduce(0) { $0 + $1.requestsPerSecond }
            cores = replicas.reduce(0) { $0 + $1.cores }
            tooLarge = groups.filter(\.tooLarge).map(\.name).sorted()
            tooBusy = groups.filter(\.tooBusy).map(\.name).sorted()
            estimate = tariff.map { tariff in
                tariff.sum(
                    replicas.compactMap { replica in
                        members.first { $0.id == replica.memberID }.map {
                            tariff.charge(of: replica, on: $0)
                        }
                    })
            }
        }
    }

    var targetPercent: UInt32
    var nodes: UInt32
    var nodesNeeded: UInt32
    var disk: Resource
    var cpu: Resource
    var apply: Resource
    var members: [Member]
    var keyspaces: [Keyspace]
    /// Idle CPU and unused disk.
    var unallocated: Charge?
    var total: Charge?
    var warnings: [String] = []

    init(_ wire: Spine_V1_CapacityResponse, _ tariff: Tariff?) {
        (targetPercent, nodes, nodesNeeded) = (wire.targetPercent, wire.nodes, wire.nodesNeeded)
        disk = Resource(wire.disk, isOfCluster: true)
        cpu = Resource(wire.cpu, isOfCluster: true)
        apply = Resource(wire.apply, isOfCluster: true)
        members = wire.members.map { Member($0, tariff) }.sorted {
            ($0.name, $0.id) < ($1.name, $1.id)
        }
        keyspaces = Dictionary(grouping: wire.groups, by: \.keyspace)
            .map { Keyspace($0, $1, wire.members, tariff) }.sorted { $0.name < $1.name }
        if let tariff {
            let all = tariff.sum(members.compactMap(\.estimate))
            total = all
            unallocated = all.subtracting(tariff.sum(keyspaces.compactMap(\.estimate)))
        }
        warnings = findWarnings()
    }

    private func findWarnings() -> [String] {
        var found = members.filter { !$0.measured }.map {
            "member \(printable($0.name.isEmpty ? $0.id : $0.name)) did not respond; its load and its disk are left out"
        }
        for keyspace in keyspaces {
            func limit(_ name: String, _ what: String, _ resource: String) -> String {
                let isShard = name != keyspace.name
                return "\(isShard ? "shard" : "keyspace") \(printable(name)) is too \(what) for "
                    + "more nodes to help: it alone takes over \(targetPercent)% of a member's "
                    + "\(resource); \(isShard ? "split it" : "divide it") or use larger machines"
            }
            found += keyspace.tooLarge.map { limit($0, "large", "disk") }
            found += keyspace.tooBusy.map { limit($0, "busy", "CPU or apply thread") }
        }
        if cpu.headroomAfterZoneLoss ?? 0 < 0 {
            found.append("the other zones have too few cores to carry the load of a lost one")
        }
        return found
    }
}
