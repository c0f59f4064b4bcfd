import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import Threading

/// The side of a quarantined member in its rebuild (docs/decisions/0037-self-healing.md). `SelfHealing` is the
/// leader's side.
extension MembershipManager {
    private static let retryInterval: Duration = .seconds(1)

    /// Whether the cluster could replace this member.
    var mayRebuild: Bool {
        configuration.rebuildsItself
            && roster.current.membership.canRebuild(id)
    }

    private var isQuarantined: Bool { metrics.groupsQuarantined.value > 0 }

    /// Until the task is cancelled.
    func requestRebuildWhileQuarantined() async {
        while await Ticker.sleep(about: Self.retryInterval) {
            guard isQuarantined, mayRebuild, !keeper.isGone else { continue }
            // Its replica of group 0 may know neither the leader nor the current members.
            for found in await askForRosters() { learn(found.membership, at: found.revision) }
            let membership = roster.current.membership
            if membership.removed.contains(id) { return leave() }
            guard membership.member(id)?.role != .leaving else { continue }
            for voter in membership.voters where voter.node != id {
                transport.send(.rebuildWanted, to: voter.node)
            }
        }
    }

    /// For a member that is leaving: false once it knows that it is simply removed.
    var mayHaveSuccessor: Bool {
        configuration.rebuildsItself && roster.current.membership.rebuildStep(of: id) != .stop
    }

    /// The identity under which this member rejoins, or nil if it is simply removed.
    func rebuiltOrigin() async -> ClusterOrigin? {
        guard mayHaveSuccessor else { return nil }
        let successor = Membership.rebuiltID(of: id)
        while !context.isStopping {
            let rosters = await askForRosters()
            if let found = rosters.max(by: { $0.revision < $1.revision }) {
                let hasStarted = rosters.contains { $0.started.contains(successor) }
                switch found.membership.rebuildStep(of: id, hasSuccessorStarted: hasStarted) {
                case .wait: break
                case .stop: return nil
                case .rejoin:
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
