import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI

// A member whose disk has just hung still responds, and is behind in no idle group. Every member has a replica of group 0
// and one log for all its groups, and applies only entries that are on its disk. So one new entry there tests them all.
extension MembershipManager {
    /// For a member to apply the entry and report that in its next probe.
    private static let confirmationPatience = PeerProber.probeInterval * 3

    /// Before a request that relies on the other members to commit, writes an empty transaction and waits until the other healthy
    /// members have applied it. Those that do not are then unhealthy in `monitor`.
    ///
    /// - Returns: whether the request needed it, and must be judged again.
    func confirmProgress(before request: MembershipRequest) async -> Result<Bool, NodeError> {
        guard let lost = roster.current.membership.membersLost(by: request)
        else { return .success(false) }
        switch await proposer.submit(.operation(.txn(TxnRequest())), to: .system) {
        case .success: break
        // An alarm stops this write, and the request may be the remedy.
        case .failure(.refused): return .success(false)
        // The request itself has not been written.
        case .failure(.outcomeUnknown): return .failure(.readTimedOut)
        case .failure(let error): return .failure(error)
        }
        let read = await reads.read(.system, linearizable: false) {
            reader throws(RecordReadFailure) in reader.appliedIndex
        }
        let index: LogIndex
        switch read {
        case .failure(let error): return .failure(error)
        case .success(let applied): index = applied
        }
        let deadline = ContinuousClock.now + Self.confirmationPatience
        while true {
            let healthy = monitor.health.healthy
            let awaited = roster.current.membership.staying.map(\.node).filter {
                healthy.contains($0) && $0 != id && !lost.contains($0)
                    && !monitor.hasApplied(index, on: $0)
                    && !monitor.quarantined(on: $0).contains(.system)
            }
            if awaited.isEmpty { return .success(true) }
            guard ContinuousClock.now < deadline, !Task.isCancelled else {
                logger.warning(
                    "members have not applied a new entry in time, and do not count towards the quorum",
                    metadata: ["members": "\(awaited)"])
                monitor.noteUnconfirmed(awaited, at: index)
                return .success(true)
            }
            try? await Task.sleep(for: .milliseconds(20))
        }
    }
}

extension Membership {
    /// The members that may stop once the request is granted. Nil if the request makes no write depend on the others, or
    /// only moves replicas: their leaders confirm each change of voters.
    fileprivate func membersLost(by request: MembershipRequest) -> [NodeID]? {
        switch request {
        case .maintenance(.drain(let nodes)): nodes
        case .remove(let node), .maintenance(.rebuild(let node)):
            member(node)?.role == .voter ? [node] : nil
        case .requireZones(let zones): zones == 1 ? nil : []
        default: nil
        }
    }
}

extension MembershipRequest {
    var isDrain: Bool { if case .maintenance(.drain) = self { true } else { false } }
}
