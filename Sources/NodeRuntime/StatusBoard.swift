import Consensus
import Primitives
import RecordModel
import Synchronization

/// How a group stood at the end of consensus's last turn.
package struct GroupStatus: Hashable, Sendable {
    package var role: Role
    package var term: Term
    package var leader: ReplicaID?
    /// Where the leader sits.
    package var leaderNode: NodeID?
    /// This node's replica is a member without a vote.
    package var isLearner: Bool
    package var commitIndex: LogIndex
    package var lastIndex: LogIndex
    package var appliedIndex: LogIndex
}

/// Where consensus posts how its groups stand, for everybody else to read.
final class StatusBoard: Sendable {
    let freshness = FreshnessBoard()
    private let groups = Mutex<[GroupID: GroupStatus]>([:])
    private let requests = Dictionary(
        uniqueKeysWithValues: KeyspaceID.all.map { ($0.group, Counter()) })

    /// A client of this member waits until the group has applied all that is committed.
    func requested(_ group: GroupID) { requests[group]?.add() }

    /// How many have done so since the start.
    func requests(of group: GroupID) -> Int { requests[group]?.value ?? 0 }

    func update(_ status: GroupStatus, of group: GroupID) {
        groups.withLock { $0[group] = status }
    }

    func status(of group: GroupID) -> GroupStatus? {
        groups.withLock { $0[group] }
    }
}
