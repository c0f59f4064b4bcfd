import Coordination
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// This member's replica of a shard or partition, for its lock queue.
struct QueuedReplica: LockingReplica {
    let store: NodeStore
    let group: KeyspaceID

    var transactionStatus: TransactionStatus {
        store.node.context.stores[group.group]?.transactionStatus ?? TransactionStatus()
    }

    func waitForEnd(of id: TransactionID, atMost time: Duration, isBlocked: Bool) async -> Bool {
        if isBlocked { store.node.locks.waits.add() }
        return await store.node.locks.wait(
            for: id, in: group.group, until: .now + time, isCounted: false)
    }

    func sendToLeader(_ request: TransactionRequest) async -> TransactionResponse? {
        guard let leader = store.status(of: group)?.leaderNode,
            leader != store.member
        else { return nil }
        return await store.node.locks.sender.withLock(\.self)?(request, group, leader)
    }
}

extension Node {
    /// Sends a request for a group's lock queue to another member.
    package typealias LockQueueSender =
        @Sendable (TransactionRequest, KeyspaceID, NodeID) async -> TransactionResponse

    /// Until this is called, the member orders only its own commands.
    package func reachLockQueues(with sender: @escaping LockQueueSender) {
        locks.sender.withLock { $0 = sender }
    }
}
