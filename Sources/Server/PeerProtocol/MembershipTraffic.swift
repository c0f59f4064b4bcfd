import Consensus
import MultiRaft
import Primitives

/// What nodes tell each other about who belongs to the cluster (docs/formats/peer-protocol.md,
/// "Membership"). Any of it may be lost.
package enum MembershipTraffic: Hashable, Sendable {
    /// By whoever joins, or has lost sight of the others: a connection's only frame, without a hello.
    /// The answer is a `roster` on the same connection.
    case rosterWanted
    case roster(ClusterRoster)
    /// Why a connection is closed, to the one that dialled it.
    case refused(PeerRefusal)
    /// To the leader of a group.
    case order(GroupOrder)
    /// Of the groups that the receiver leads.
    case question(id: UInt64, member: NodeID?)
    case answer(CensusAnswer)
    /// The sender has a quarantined replica, and asks the leader of group 0 to replace it.
    case rebuildWanted
}

/// All that a node must know to take part.
package struct ClusterRoster: Hashable, Sendable {
    package var cluster: ClusterID
    /// `spined --measure-idle-groups`.
    package var idleGroups: UInt32
    /// The voters of every group's first configuration.
    package var founders: [NodeID]
    package var membership: Membership
    /// Of group 0, at which `membership` was written; 0: it is the founders'.
    package var revision: UInt64
    /// Members that have been heard: each has a data directory.
    package var started: [NodeID]
    /// The sender has an encryption key. From cluster level 6.
    package var isEncrypted = false

    package init(
        cluster: ClusterID, idleGroups: UInt32, founders: [NodeID], membership: Membership,
        revision: UInt64, started: [NodeID]
    ) {
        self.cluster = cluster
        self.idleGroups = idleGroups
        self.founders = founders
        self.membership = membership
        self.revision = revision
        self.started = started
    }
}

package enum PeerRefusal: UInt8, Sendable {
    /// The dialler was a member, and is none any more.
    case removed = 1
    /// The dialler's data directory is not the one that it had.
    case otherDirectory = 2
    /// The receiver has not heard of the dialler yet.
    case unknown = 3
}

package struct CensusAnswer: Hashable, Sendable {
    /// Of the question.
    package var id: UInt64
    /// Groups that the answering node leads.
    package var led: UInt32
    /// Those among them in which the member asked about is not in step; at most `behindMax`.
    package var behind: [GroupID]
    package static let behindMax = 64

    package init(id: UInt64, led: UInt32, behind: [GroupID]) {
        self.id = id
        self.led = led
        self.behind = behind
    }
}

extension MembershipTraffic {
    func encode(into writer: inout ByteWriter) {
        switch self {
        case .rosterWanted:
            writer.write(UInt8(1))
            writer.write(PeerFrame.version)
        case .roster(let roster):
            writer.write(UInt8(roster.isEncrypted ? 8 : 2))
            writer.write(roster.cluster.rawValue)
            writer.write(roster.idleGroups)
            writer.write(roster.revision)
            for nodes in [roster.founders, roster.started] {
                writer.writeVarint(UInt64(nodes.count))
                for node in nodes { writer.write(node.rawValue) }
            }
            writer.writeRaw(roster.membership.encoded())
        case .refused(let refusal):
            writer.write(UInt8(3))
            writer.write(refusal.rawValue)
        case .order(let order):
            writer.write(UInt8(4))
            order.encode(into: &writer)
        case .question(let id, let member):
            writer.write(UInt8(5))
            writer.write(id)
            writer.write(member?.rawValue ?? 0)
        case .answer(let answer):
            writer.write(UInt8(6))
            writer.write(answer.id)
            writer.write(answer.led)
            writer.writeVarint(UInt64(answer.behind.count))
            for group in answer.behind { writer.write(group.rawValue) }
        case .rebuildWanted: writer.write(UInt8(7))
        }
    }

    init(from reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        let subject = try reader.read(UInt8.self, "subject")
        switch subject {
        case 1:
            let version = UInt64(try reader.read(UInt16.self, "version"))
            guard version == UInt64(PeerFrame.version) else { throw .unsupportedVersion(version) }
            self = .rosterWanted
        case 2, 8:
            let cluster = ClusterID(try reader.read("cluster"))
            let idleGroups = try reader.read(UInt32.self, "idle groups")
            let revision = try reader.read(UInt64.self, "revision")
            func readNodes() throws(DecodingFailure) -> [NodeID] {
                var nodes: [NodeID] = []
                for _ in 0..<(try reader.readCount("members")) {
                    nodes.append(NodeID(try reader.read("member")))
                }
                return nodes
            }
            let founders = try readNodes()
            let started = try readNodes()
            guard !founders.isEmpty else { throw .invalid(field: "founders", offset: at) }
            var roster = ClusterRoster(
                cluster: cluster, idleGroups: idleGroups, founders: founders,
                membership: try Membership(from: &reader), revision: revision, started: started)
            roster.isEncrypted = subject == 8
            self = .roster(roster)
        case 3:
            guard let refusal = PeerRefusal(rawValue: try reader.read("refusal")) else {
                throw .invalid(field: "refusal", offset: at)
            }
            self = .refused(refusal)
        case 4: self = .order(try GroupOrder(from: &reader))
        case 5:
            let id = try reader.read(UInt64.self, "question")
            let member = try reader.read(UInt64.self, "member")
            self = .question(id: id, member: member == 0 ? nil : NodeID(member))
        case 6:
            let id = try reader.read(UInt64.self, "question")
            let led = try reader.read(UInt32.self, "led")
            var behind: [GroupID] = []
            for _ in 0..<(try reader.readCount("groups")) {
                behind.append(GroupID(try reader.read("group")))
            }
            self = .answer(CensusAnswer(id: id, led: led, behind: behind))
        case 7: self = .rebuildWanted
        default: throw .invalid(field: "subject", offset: at)
        }
    }
}

extension GroupOrder {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.write(group.rawValue)
        writer.write(basis.rawValue)
        switch change {
        case .seat(let changes):
            writer.write(UInt8(1))
            writer.writeVarint(UInt64(changes.count))
            for change in changes {
                switch change {
                case .setLearner(let member):
                    writer.write(UInt8(1))
                    member.encode(into: &writer)
                case .remove(let replica):
                    writer.write(UInt8(2))
                    writer.write(replica.rawValue)
                case .setVoter, .setZoneRule:
                    preconditionFailure("\(change) seats nobody")
                }
            }
        case .promote(let member):
            writer.write(UInt8(2))
            member.encode(into: &writer)
        case .remove(let replica):
            writer.write(UInt8(3))
            writer.write(replica.rawValue)
        case .arrange(let members, let rule):
            writer.write(UInt8(4))
            writer.writeVarint(UInt64(members.count))
            for member in members { member.encode(into: &writer) }
            writer.write(rule.zonesMin)
            writer.write(UInt8(rule.isOverridden ? 1 : 0))
        case .exchange(let promoted, let demoted):
            writer.write(UInt8(5))
            for members in [promoted, demoted] {
                writer.writeVarint(UInt64(members.count))
                for member in members { member.encode(into: &writer) }
            }
        }
    }

    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        let group = GroupID(try reader.read("group"))
        let basis = LogIndex(try reader.read("basis"))
        let at = reader.offset
        let change: Change
        switch try reader.read(UInt8.self, "change") {
        case 1:
            var changes: [MemberChange] = []
            for _ in 0..<(try reader.readCount("changes")) {
                switch try reader.read(UInt8.self, "seat") {
                case 1: changes.append(.setLearner(try Member(from: &reader)))
                case 2: changes.append(.remove(ReplicaID(try reader.read("replica"))))
                default: throw .invalid(field: "seat", offset: at)
                }
            }
            change = .seat(changes)
        case 2: change = .promote(try Member(from: &reader))
        case 3: change = .remove(ReplicaID(try reader.read("replica")))
        case 4:
            let members = try Self.members(from: &reader)
            let zonesMin = try reader.read(UInt8.self, "zones")
            let isOverridden = try reader.readBool("overridden")
            change = .arrange(members, ZoneRule(zonesMin: zonesMin, isOverridden: isOverridden))
        case 5:
            change = .exchange(
                promoting: try Self.members(from: &reader),
                demoting: try Self.members(from: &reader))
        default: throw .invalid(field: "change", offset: at)
        }
        self.init(group: group, basis: basis, change: change)
    }

    private static func members(from reader: inout ByteReader) throws(DecodingFailure) -> [Member] {
        var members: [Member] = []
        for _ in 0..<(try reader.readCount("members")) { members.append(try Member(from: &reader)) }
        return members
    }
}

extension Member {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.write(replica.rawValue)
        writer.write(node.rawValue)
        writer.write(zone.rawValue)
        writer.write(priority)
    }

    fileprivate init(from reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            ReplicaID(try reader.read("replica")), node: NodeID(try reader.read("node")),
            zone: ZoneID(try reader.read("zone")), priority: try reader.read("priority"))
    }
}
