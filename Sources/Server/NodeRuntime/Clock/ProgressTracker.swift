import PeerProtocol
import Primitives
import StoreAPI
import Synchronization

/// Works out each member's lag from the log positions in its probes. Any thread.
final class ProgressTracker: Sendable {
    private struct Peer {
        var lastProbe: ContinuousClock.Instant
        var replicas: [GroupID: (position: PeerProbe.Position, lag: UInt64)] = [:]
    }

    private let peers = Mutex<[NodeID: Peer]>([:])

    /// The lag is taken now. Compared with a later commit index, a position would count its own age as lag.
    func received(
        _ positions: [PeerProbe.Position], from node: NodeID, own: [PeerProbe.Position],
        at now: ContinuousClock.Instant
    ) {
        let reported = Dictionary(positions.map { ($0.group, $0) }) { first, _ in first }
        peers.withLock { peers in
            var peer = peers[node] ?? Peer(lastProbe: now)
            peer.lastProbe = now
            for mine in own {
                guard let theirs = reported[mine.group] else { continue }
                let committed = max(mine.commitIndex, theirs.commitIndex)
                peer.replicas[mine.group] = (theirs, Self.lag(of: theirs, behind: committed))
            }
            peers[node] = peer
        }
    }

    /// Forgets the members that have been removed.
    func retain(_ members: Set<NodeID>) {
        peers.withLock { $0 = $0.filter { members.contains($0.key) } }
    }

    /// A silent peer's lag counts from the last position that it reported.
    func report(own: [PeerProbe.Position], of id: NodeID, at now: ContinuousClock.Instant)
        -> [NodeID: MemberProgress]
    {
        let peers = peers.withLock(\.self)
        var report = peers.mapValues { MemberProgress(silence: now - $0.lastProbe, lag: [:]) }
        report[id] = MemberProgress(silence: .zero, lag: [:])
        for mine in own {
            let committed = peers.values.compactMap {
                $0.replicas[mine.group]?.position.commitIndex
            }
            .reduce(mine.commitIndex, max)
            report[id]?.lag[mine.group] = Self.lag(of: mine, behind: committed)
            for (node, peer) in peers {
                guard let (position, lag) = peer.replicas[mine.group] else { continue }
                let isSilent = now - peer.lastProbe > MemberProgress.silenceMax
                report[node]?.lag[mine.group] =
                    isSilent ? Self.lag(of: position, behind: committed) : lag
            }
        }
        return report
    }

    private static func lag(of position: PeerProbe.Position, behind committed: LogIndex) -> UInt64 {
        committed.rawValue - min(committed, position.appliedIndex).rawValue
    }
}
