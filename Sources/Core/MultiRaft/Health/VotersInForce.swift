import Consensus
import Primitives

/// The voters that one replica counts. Group 0's records say where a change of voters leads, and only the group knows
/// how far it has come, so members report this while a change lasts.
package struct VotersInForce: Hashable, Sendable {
    package var group: GroupID
    /// Of the configuration's entry.
    package var index: LogIndex
    package var incoming: [NodeID]
    /// Empty unless the configuration is joint.
    package var outgoing: [NodeID]
    package var zonesNeeded: UInt8

    package init(
        group: GroupID, index: LogIndex, incoming: [NodeID], outgoing: [NodeID] = [],
        zonesNeeded: UInt8 = 1
    ) {
        self.group = group
        self.index = index
        self.incoming = incoming
        self.outgoing = outgoing
        self.zonesNeeded = zonesNeeded
    }

    package init(_ view: GroupView) {
        let configuration = view.configuration
        self.init(
            group: view.group, index: view.index,
            incoming: configuration.voters.incoming.compactMap { configuration.member($0)?.node },
            outgoing: configuration.voters.outgoing.compactMap { configuration.member($0)?.node },
            zonesNeeded: configuration.zoneRule.holdsCommit ? configuration.zoneRule.zonesMin : 1)
    }

    /// A write must commit under each of these.
    func quorums(_ voter: (NodeID) -> GroupSafety.Voter) -> [GroupSafety] {
        // The zone rule counts both halves together.
        let healthy = (incoming + outgoing).map(voter).filter { $0.health == .healthy }
        let zones = VoterZones(healthy.map(\.zone)).count < zonesNeeded ? Int(zonesNeeded) : 1
        return [incoming, outgoing].filter { !$0.isEmpty }.map {
            GroupSafety(voters: $0.map(voter), zonesRequired: zones)
        }
    }
}

extension ClusterHealth {
    /// Keeps the newest report of each group. Set `nodes` first: a replica that cannot vote may be far out of date.
    package mutating func adopt(_ reports: [NodeID: [VotersInForce]]) {
        for (node, list) in reports.sorted(by: { $0.key < $1.key }) {
            for report in list where self[node][report.group].mayVote {
                if let known = voters[report.group], known.index >= report.index { continue }
                voters[report.group] = report
            }
        }
    }
}

extension Placement {
    package var isChangingVoters: Bool {
        !isDeleted && replicas.contains { $0.state == .joining || $0.state == .leaving }
    }
}

extension Membership {
    package var isChangingVoters: Bool {
        members.contains { $0.replaces != nil || $0.role == .leaving && !$0.isStorage }
    }
}
