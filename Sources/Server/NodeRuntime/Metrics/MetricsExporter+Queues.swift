import Primitives
import RPC
import RecordModel
import StoreAPI
import Synchronization

/// How much waits in a queue, and how much may.
struct QueueLength: Sendable {
    var name: String
    var length: Int
    var limit: Int

    init(_ name: String, _ length: Int, of limit: Int) {
        self.name = name
        self.length = length
        self.limit = limit
    }

    init(_ name: String, _ pool: WorkerPool<ReadWork>) {
        self.init(name, pool.count, of: pool.capacity)
    }

    init<Element: Sendable>(_ name: String, _ mailbox: Mailbox<Element>) {
        self.init(name, mailbox.count, of: mailbox.capacity)
    }
}

extension MetricsExporter {
    /// Every queue as it stands, looked at when asked: next to nothing is counted on the way of a request.
    func queues() -> [QueueLength] {
        let writes = proposer.completions.backlog
        let reads = self.reads.waitingReads.withLock { $0 }
        let unapplied = stores.keyspaces.compactMap { board.status(of: $0.group) }.map {
            Int($0.commitIndex.rawValue) - Int($0.appliedIndex.rawValue)
        }
        var queues = [
            QueueLength(
                "proposals", writes.waiting, of: writes.limit ?? NodeLimits.pendingProposals),
            QueueLength(
                "proposal_bytes", proposer.completions.bytes, of: NodeLimits.pendingProposalBytes),
            QueueLength("reads", reads.waiting, of: reads.limit ?? NodeLimits.waitingReads),
            QueueLength("raft", mailboxes.consensus),
            QueueLength("log", mailboxes.log),
            QueueLength("apply", mailboxes.apply.count, of: NodeLimits.internalMailbox),
            QueueLength(
                "apply_entries", unapplied.reduce(0, max), of: Int(NodeLimits.applyBacklogEntries)),
            QueueLength("read_batches", mailboxes.reads),
            QueueLength("trials", mailboxes.trials.count, of: mailboxes.trials.capacity),
            QueueLength("scans", mailboxes.scans.count, of: mailboxes.scans.capacity),
            QueueLength("feeds", mailboxes.feeds),
            QueueLength("fetch", mailboxes.fetch),
            QueueLength("leases", mailboxes.leases),
            QueueLength("snapshots_out", mailboxes.snapshotSource),
            QueueLength("snapshots_in", mailboxes.snapshotFetcher),
            QueueLength("digests", mailboxes.digests),
            replicator.remover.queue,
            QueueLength(
                "peer_bytes", replicator.transport.bytesWaitingMost,
                of: PeerTransport.outboundBytesMax),
        ]
        queues += watching.queues
        let servers = clientServers.withLock { $0 }
        if let settings = servers.first?.settings {
            let most = servers.map(\.unreadBytesMost).reduce(0, max)
            let all = servers.map(\.unreadBytes).reduce(0, max)
            queues += [
                QueueLength("answer_bytes", most, of: settings.connectionOutboundBytesMax),
                QueueLength("answer_bytes_all", all, of: settings.outboundBytesMax),
            ]
        }
        return queues
    }
}
