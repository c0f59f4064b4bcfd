import Consensus
import Primitives

/// Who is to belong to the cluster: the desired state, which group 0 holds as one record. Groups
/// follow it one step at a time (`Membership+Steps`).
///
/// Invariants, which every change keeps:
/// 1. `members` and `removed` are ascending, each once, and nobody is in both: a removed id never
///    returns.
/// 2. At least one member is a voter.
package struct Membership: Hashable, Sendable {
    package internal(set) var members: [ClusterMember]
    package internal(set) var removed: [NodeID]
    /// The one group that may lose a voter now.
    package internal(set) var shrinking: Shrinking?
    package internal(set) var zonePolicy: ZonePolicy
    /// Autopilot replaces a voter that has been unreachable for this long; nil: it is off.
    package internal(set) var autopilotSeconds: UInt32?

    /// Members at most, with those that are leaving: what a configuration may hold at once.
    package static let membersMax = 64

    package init(
        members: [ClusterMember], removed: [NodeID] = [], shrinking: Shrinking? = nil,
        zonePolicy: ZonePolicy = .standard
    ) {
        self.members = members.sorted { $0.node < $1.node }
        self.removed = removed.sorted()
        self.shrinking = shrinking
        self.zonePolicy = zonePolicy
    }

    package func member(_ node: NodeID) -> ClusterMember? { members.first { $0.node == node } }

    package var voters: [ClusterMember] { members.filter { $0.role == .voter } }

    /// Those that are to stay.
    package var staying: [ClusterMember] { members.filter { $0.role != .leaving } }
}

package struct ClusterMember: Hashable, Sendable {
    package enum Role: UInt8, Sendable {
        /// Receives all logs, and counts in none.
        case learner = 1
        case voter = 2
        /// On its way out of the groups: still a voter in some, perhaps.
        case leaving = 3
    }

    package var node: NodeID
    package var role: Role
    /// Where the other members find it: URLs.
    package var addresses: [String]
    /// In maintenance: it votes, but leads only if no other voter can, and reports that it is not ready.
    package var isDrained = false
    /// A learner that waits to replace a voter.
    package var isStandby = false
    /// A learner of group 0 that holds replicas of created keyspaces, and none of `default` or `fhir`.
    package var isStorage = false
    /// A voter that is removed once this member votes in every group.
    package var replaces: NodeID?

    package init(_ node: NodeID, role: Role, addresses: [String]) {
        self.node = node
        self.role = role
        self.addresses = addresses
    }
}

/// The right to take a voter out of one group. It is given up when the group has gone on to a later
/// configuration, which is committed; so no two groups are ever short of a voter at once.
package struct Shrinking: Hashable, Sendable {
    package var group: GroupID
    /// The entry of the configuration that is to be changed: no other one may be.
    package var basis: LogIndex

    package init(group: GroupID, basis: LogIndex) {
        self.group = group
        self.basis = basis
    }
}

// MARK: - Encoding: docs/formats/system-records.md, `membership`

extension Membership {
    private static let version: UInt8 = 1
    /// With `zonePolicy`. Where that is the standard, version 1 is written.
    private static let versionWithZones: UInt8 = 2
    /// With the maintenance fields. Written only if one is set.
    private static let versionWithMaintenance: UInt8 = 3

    private var lowestVersion: UInt8 {
        if autopilotSeconds != nil
            || members.contains(where: {
                $0.isDrained || $0.isStandby || $0.isStorage || $0.replaces != nil
            })
        {
            return Self.versionWithMaintenance
        }
        return zonePolicy == .standard ? Self.version : Self.versionWithZones
    }

    package func encoded() -> Bytes {
        var writer = ByteWriter()
        let version = lowestVersion
        writer.write(version)
        writer.writeVarint(UInt64(members.count))
        for member in members {
            writer.write(member.node.rawValue)
            writer.write(member.role.rawValue)
            writer.writeVarint(UInt64(member.addresses.count))
            for address in member.addresses { writer.writeLengthPrefixed(Bytes(address.utf8)) }
        }
        writer.writeVarint(UInt64(removed.count))
        for node in removed { writer.write(node.rawValue) }
        writer.write(UInt8(shrinking == nil ? 0 : 1))
        if let shrinking {
            writer.write(shrinking.group.rawValue)
            writer.write(shrinking.basis.rawValue)
        }
        if version >= Self.versionWithZones {
            writer.write(zonePolicy.zonesMin ?? 0)
            writer.write(zonePolicy.preferred.rawValue)
        }
        if version >= Self.versionWithMaintenance {
            writer.write(autopilotSeconds ?? 0)
            for member in members {
                writer.write(member.isDrained)
                writer.write(UInt8(member.isStorage ? 2 : member.isStandby ? 1 : 0))
                writer.write(member.replaces?.rawValue ?? 0)
            }
        }
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        try self.init(from: &reader)
        try reader.expectEnd()
    }

    package init(from reader: inout ByteReader) throws(DecodingFailure) {
        let version = try reader.read(UInt8.self, "version")
        guard (Self.version...Self.versionWithMaintenance).contains(version) else {
            throw .unsupportedVersion(UInt64(version))
        }
        var members: [ClusterMember] = []
        for _ in 0..<(try reader.readCount("members")) {
            let at = reader.offset
            let node = NodeID(try reader.read("member"))
            guard members.last.map({ $0.node < node }) ?? true else {
                throw .invalid(field: "member", offset: at)
            }
            guard let role = ClusterMember.Role(rawValue: try reader.read("role")) else {
                throw .invalid(field: "role", offset: at)
            }
            var addresses: [String] = []
            for _ in 0..<(try reader.readCount("addresses")) {
                addresses.append(
                    String(decoding: try reader.readLengthPrefixed("address"), as: UTF8.self))
            }
            members.append(ClusterMember(node, role: role, addresses: addresses))
        }
        var removed: [NodeID] = []
        for _ in 0..<(try reader.readCount("removed")) {
            let at = reader.offset
            let node = NodeID(try reader.read("removed"))
            guard removed.last.map({ $0 < node }) ?? true else {
                throw .invalid(field: "removed", offset: at)
            }
            removed.append(node)
        }
        var shrinking: Shrinking?
        if try reader.readBool("shrinking") {
            shrinking = Shrinking(
                group: GroupID(try reader.read("group")), basis: LogIndex(try reader.read("basis")))
        }
        var zonePolicy = ZonePolicy.standard
        if version >= Self.versionWithZones {
            let zonesMin = try reader.read(UInt8.self, "zones")
            zonePolicy.zonesMin = zonesMin == 0 ? nil : zonesMin
            zonePolicy.preferred = ZoneID(try reader.read("preferred zone"))
        }
        self.init(
            members: members, removed: removed, shrinking: shrinking, zonePolicy: zonePolicy)
        guard version >= Self.versionWithMaintenance else { return }
        let seconds = try reader.read(UInt32.self, "autopilot")
        autopilotSeconds = seconds == 0 ? nil : seconds
        for i in self.members.indices {
            self.members[i].isDrained = try reader.readBool("drained")
            let (offset, kind) = (reader.offset, try reader.read(UInt8.self, "kind"))
            guard kind <= 2 else { throw .invalid(field: "kind", offset: offset) }
            (self.members[i].isStandby, self.members[i].isStorage) = (kind == 1, kind == 2)
            let replaced = try reader.read(UInt64.self, "replaces")
            self.members[i].replaces = replaced == 0 ? nil : NodeID(replaced)
        }
    }
}
