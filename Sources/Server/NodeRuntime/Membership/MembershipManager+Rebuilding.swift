import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel

/// The side of a quarantined member in its rebuild (docs/decisions/0037-self-healing.md). `SelfHealing` is the
/// leader's side.
extension MembershipManager {
    private static let retryInterval: Duration = .seconds(1)

    /// Whether the cluster could replace this member. The other voters must be a majority by themselves.
    var mayRebuild: Bool {
        let voters = roster.current.membership.voters
        return configuration.rebuildsItself && levels.committed >= .two
            && voters.count { $0.node != id } > voters.count / 2
    }

    private var isQuarantined: Bool { metrics.groupsQuarantined.value > 0 }

    /// Until the task is cancelled.
    func requestRebuildWhileQuarantined() async {
        while (try? await Task.sleep(for: Self.retryInterval)) != nil {
            guard isQuarantined, mayRebuild, !keeper.isGone else { continue }
            // Its replica of group 0 may know neither the leader nor the current members.
            for found in await askForRosters() { learn(found.membership, at: found.revision) }
            let membership = roster.current.membership
            if membership.removed.contains(id) { return leave() }
            guard membership.member(id)?.role != .leaving, levels.durable >= .two else { continue }
            for voter in membership.voters where voter.node != id {
                transport.send(.rebuildWanted, to: voter.node)
            }
        }
    }

    /// For a member that is leaving: false once it knows that it is simply removed.
    var mayHaveSuccessor: Bool {
        configuration.rebuildsItself && !hasNoSuccessor(roster.current.membership)
    }

    private func hasNoSuccessor(_ membership: Membership) -> Bool {
        !membership.staying.contains { $0.node == id || $0.node == Membership.rebuiltID(of: id) }
    }

    /// The identity under which this member rejoins, or nil if it is simply removed. Returns an identity only once
    /// every group has committed the removal, which shows that the others hold its data.
    func rebuiltOrigin() async -> ClusterOrigin? {
        guard mayHaveSuccessor else { return nil }
        let successor = Membership.rebuiltID(of: id)
        while !context.isStopping {
            let rosters = await askForRosters()
            if let found = rosters.max(by: { $0.revision < $1.revision }) {
                // If the successor has started, this directory is a stale copy.
                let hasStarted = rosters.contains { $0.started.contains(successor) }
                if hasNoSuccessor(found.membership) || hasStarted { return nil }
                if found.membership.removed.contains(id) {
                    return ClusterOrigin(joining: found, as: successor, name: configuration.name)
                }
            } else if !isQuarantined {
                return nil
            }
            try? await Task.sleep(for: Self.retryInterval / 4)
        }
        return nil
    }
}
