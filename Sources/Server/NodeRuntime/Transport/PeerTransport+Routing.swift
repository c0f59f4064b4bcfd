import MultiRaft
import NIOCore
import PeerProtocol

extension PeerTransport {
    /// A transport that delivers each kind of peer message to its mailbox.
    convenience init(_ context: NodeContext, own: Own, eventLoops: any EventLoopGroup) {
        let mailboxes = context.mailboxes
        self.init(
            own: own, cluster: context.origin.cluster,
            peers: own.roster.current.membership.members.compactMap(Peer.init),
            security: context.configuration.peerSecurity,
            objection: { [configuration = context.configuration] in
                configuration.objection(toPeers: $0)
            }, group: eventLoops, logger: context.logger,
            metrics: context.metrics, silence: context.configuration.electionTimeout * 3
        ) { batch, from in
            // A node that stops says nothing: its peers elect another leader, and what is in no log
            // by then is sent to that one.
            mailboxes.turns.post(.peer(batch, from: from)) || mailboxes.consensus.hasClosed
        } receiveLeases: { traffic, from in
            _ = mailboxes.leases.post(.traffic(traffic, from: from))
        } receiveSnapshots: { message, from in
            switch message {
            case .wanted(let wanted): _ = mailboxes.snapshotSource.post(.wanted(wanted, from: from))
            case .part(let part): _ = mailboxes.snapshotFetcher.post(.found(part, from: from))
            case .retain(let group, let index):
                _ = mailboxes.retention.post(.init(member: from, group: group, index: index))
            }
        } receiveIntegrity: { message, from in
            _ = mailboxes.digests.post(.heard(message, from: from))
        }
    }
}
