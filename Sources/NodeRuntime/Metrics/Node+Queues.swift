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

    init<Element: Sendable>(_ name: String, _ mailbox: Mailbox<Element>) {
        self.init(name, mailbox.count, of: mailbox.capacity)
    }
}

extension Node {
    /// Of the clients' ports: they know what their clients have not read.
    package func clientsAreServed(by servers: [RPCServer]) {
        clientServers.withLock { $0 = servers }
    }

    /// Every queue as it stands, looked at when asked: next to nothing is counted on the way of a request.
    func queues() -> [QueueLength] {
        let writes = completions.backlog
        let reads = waitingReads.withLock { $0 }
        let unapplied = stores.keyspaces.compactMap { status(of: $0) }.map {
            Int($0.commitIndex.rawValue) - Int($0.appliedIndex.rawValue)
        }
        var queues = [
            QueueLength(
                "proposals", writes.waiting, of: writes.limit ?? NodeLimits.pendingProposals),
            QueueLength("proposal_bytes", completions.bytes, of: NodeLimits.pendingProposalBytes),
            QueueLength("reads", reads.waiting, of: reads.limit ?? NodeLimits.waitingReads),
            QueueLength("raft", consensusMailbox),
            QueueLength("log", logMailbox),
            QueueLength("apply", applyMailbox),
            QueueLength(
                "apply_entries", unapplied.reduce(0, max), of: Int(NodeLimits.applyBacklogEntries)),
            QueueLength("read_batches", readMailbox),
            QueueLength("scans", scanMailbox),
            QueueLength("feeds", feedMailbox),
            QueueLength("fetch", fetchMailbox),
            QueueLength("leases", leaseMailbox),
            QueueLength("snapshots_out", snapshotSourceMailbox),
            QueueLength("snapshots_in", snapshotFetcherMailbox),
            QueueLength("digests", exchangeMailbox),
            remover.queue,
            QueueLength(
                "peer_bytes", transport.bytesWaitingMost, of: PeerTransport.outboundBytesMax),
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
