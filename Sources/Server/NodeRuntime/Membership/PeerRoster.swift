import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import Synchronization
import WireProtocol

/// Who belongs to the cluster, as far as this node knows: read whenever a peer greets, replaced when
/// group 0 says something newer. Any thread.
final class PeerRoster: Sendable {
    enum Standing {
        case member
        /// It was one, and never will be again.
        case removed
        /// A new one of which this node has not heard yet, perhaps.
        case unknown
    }

    struct State: Sendable {
        var membership: Membership
        /// Of group 0, at which the record was written; 0: nothing is written, or none was read.
        var revision: UInt64
    }

    private struct Placements {
        var revision: UInt64 = 0
        var byGroup: [GroupID: Placement] = [:]
        var zones: [NodeID: ZoneID] = [:]
        var shardMaps: [String: ShardMap] = [:]
    }

    private let state: Mutex<State>
    private let placements = Mutex(Placements())
    /// The members' parsed addresses, for the membership's revision.
    private let peers = Mutex<(revision: UInt64?, byID: [NodeID: PeerTransport.Peer])>((nil, [:]))

    init(_ membership: Membership, revision: UInt64) {
        state = Mutex(State(membership: membership, revision: revision))
    }

    var current: State { state.withLock { $0 } }

    func standing(of node: NodeID) -> Standing {
        state.withLock { state in
            if state.membership.member(node) != nil { return .member }
            return state.membership.removed.contains(node) ? .removed : .unknown
        }
    }

    /// Whether the standing is `removed`. It is asked for every batch, and copies no member.
    func hasRemoved(_ node: NodeID) -> Bool {
        state.withLock { $0.membership.removed.contains(node) && $0.membership.member(node) == nil }
    }

    func peer(_ node: NodeID) -> PeerTransport.Peer? {
        let known = current
        return peers.withLock { peers in
            if peers.revision != known.revision {
                let parsed = known.membership.members.compactMap(PeerTransport.Peer.init)
                peers = (
                    known.revision, Dictionary(uniqueKeysWithValues: parsed.map { ($0.id, $0) })
                )
            }
            return peers.byID[node]
        }
    }

    func placement(of group: GroupID) -> Placement? { placements.withLock { $0.byGroup[group] } }

    var placementRevision: UInt64 { placements.withLock { $0.revision } }

    var allPlacements: [Placement] {
        placements.withLock { $0.byGroup.values.sorted { $0.name < $1.name } }
    }

    func shardMap(of keyspace: KeyspaceID) -> ShardMap? {
        placements.withLock { $0.shardMaps[keyspace.name] }
    }

    var zones: [NodeID: ZoneID] { placements.withLock { $0.zones } }

    func zone(of node: NodeID) -> ZoneID? { placements.withLock { $0.zones[node] } }

    /// The nodes whose replicas are to vote in the group.
    func voters(of group: GroupID) -> [NodeID] {
        group.isPlaced
            ? placement(of: group)?.nodes(.serving) ?? [] : current.membership.voters.map(\.node)
    }

    /// The voters, and for a placed group also the replicas that are joining or leaving.
    func replicas(of group: GroupID) -> [NodeID] {
        group.isPlaced ? placement(of: group)?.replicas.map(\.node) ?? [] : voters(of: group)
    }

    /// Omits groups that have no placement.
    func placedVoters(of groups: [GroupID]) -> PlacedVoters {
        placements.withLock { known in
            var placed = PlacedVoters(revision: known.revision, byGroup: [:])
            for group in groups { placed.byGroup[group] = known.byGroup[group]?.nodes(.serving) }
            return placed
        }
    }

    /// Whether a member has a replica of the group that is to stay.
    func holds(_ node: NodeID, _ group: GroupID) -> Bool {
        if group.isPlaced {
            return placement(of: group)?.nodes(.joining, .serving).contains(node) ?? false
        }
        return group == .system || current.membership.member(node)?.isStorage != true
    }

    func learn(_ records: PlacementRecords) {
        placements.withLock { known in
            guard records.revision > known.revision else { return }
            let pairs = records.placements.map { ($0.group, $0) }
            known = Placements(
                revision: records.revision, byGroup: Dictionary(pairs) { first, _ in first },
                zones: records.cluster.zones,
                shardMaps: Dictionary(records.shardMaps.map { ($0.keyspace.name, $0) }) {
                    first, _ in first
                })
        }
    }

    /// - Returns: whether it is news.
    func learn(_ membership: Membership, revision: UInt64) -> Bool {
        state.withLock { state in
            guard revision > state.revision else { return false }
            state = State(membership: membership, revision: revision)
            return true
        }
    }
}

extension PeerTransport.Peer {
    /// nil: it has no address that can be dialled.
    init?(_ member: ClusterMember) {
        var addresses: [HostPort] = []
        for address in member.addresses {
            if let url = try? HostPort(url: address, flag: "member \(member.node)") {
                addresses.append(url)
            }
        }
        guard !addresses.isEmpty else { return nil }
        self.init(id: member.node, addresses: addresses)
    }
}
