import Consensus
import Primitives

/// The replicas that a created keyspace is to have: one record of group 0 (docs/formats/system-records.md).
///
/// Invariants:
/// 1. A node has at most one replica in the record, and a replica ID is never used again.
/// 2. A replica's state only advances, in the order of `State`'s cases. But a `leaving` voter serves again if a replica
///    that was to stay has failed.
/// 3. Unless the keyspace is being deleted, at least one replica is `serving`.
package struct Placement: Hashable, Sendable {
    package enum State: UInt8, Sendable {
        /// Catches up as a learner, and is then promoted.
        case joining = 1
        /// A voter that serves clients.
        case serving
        /// To be removed from the group.
        case leaving
        /// No longer in the group. Its node erases it, and then deletes this entry.
        case retired
    }

    package struct Replica: Hashable, Sendable {
        package var id: ReplicaID
        package var node: NodeID
        package var state: State
        /// The replica that leaves once this one serves.
        package var replaces: ReplicaID?

        package init(_ id: ReplicaID, on node: NodeID, _ state: State, replaces: ReplicaID? = nil) {
            self.id = id
            self.node = node
            self.state = state
            self.replaces = replaces
        }
    }

    /// Where the keyspace's first records come from.
    package enum Origin: UInt8, Sendable {
        case writes
        /// A restore into the running cluster. Replicas start closed, and backups leave the keyspace out.
        case restoring
        /// That restore is verified, and the keyspace may serve.
        case restored
    }

    package static let replicaCounts = [1, 3, 5]
    /// Every node reads all placements whenever group 0 changes.
    package static let keyspacesMax = 2_000

    package var name: String
    package var group: GroupID
    package var replicasWanted: Int
    /// The group's first configuration. To a replica that joins later it is only an address book.
    package var founders: [Member]
    package var replicas: [Replica]
    /// The record stays until every node has erased its replica, so that a new keyspace of this name meets none.
    package var isDeleted = false
    /// The keyspace's first write gets the next revision. It is above 1 if the name may have been used before.
    package var startRevision: UInt64 = 1
    package var origin = Origin.writes

    /// - Parameter revision: of group 0, which makes the replicas' IDs unique.
    /// - Parameter wanted: nil for as many as there are nodes.
    package init(
        name: String, group: GroupID, on nodes: [NodeID], wanted: Int? = nil, revision: UInt64
    ) {
        self.name = name
        self.group = group
        replicasWanted = wanted ?? nodes.count
        replicas = nodes.enumerated().map {
            Replica(Self.replicaID(revision, $0), on: $1, .serving)
        }
        founders = replicas.map { Member($0.id, node: $0.node) }
    }

    /// The record is replaced by compare-and-swap, so only one write is based on each revision.
    static func replicaID(_ revision: UInt64, _ number: Int = 0) -> ReplicaID {
        ReplicaID(revision << 4 | UInt64(number + 1))
    }

    /// Tells this keyspace from others that had, or will have, its name.
    package var incarnation: UInt64 { founders.first?.replica.rawValue ?? 0 }

    package func replica(on node: NodeID) -> Replica? { replicas.first { $0.node == node } }

    package func nodes(_ states: State...) -> [NodeID] {
        replicas.filter { states.contains($0.state) }.map(\.node)
    }

    /// It has as many serving replicas as it is to have, and no others that take part.
    package var isSettled: Bool {
        nodes(.serving).count == replicasWanted && nodes(.joining, .leaving).isEmpty
    }

    package func deleted() -> Placement {
        var next = self
        next.isDeleted = true
        for index in replicas.indices { next.replicas[index].state = .retired }
        return next
    }

    package mutating func set(_ state: State, of replica: ReplicaID) {
        for index in replicas.indices where replicas[index].id == replica {
            (replicas[index].state, replicas[index].replaces) = (state, nil)
        }
    }
}

extension Placement {
    private static let version: UInt8 = 1
    private static let versionWithStart: UInt8 = 2
    private static let versionWithOrigin: UInt8 = 3

    package func encoded() -> Bytes {
        var writer = ByteWriter()
        let version =
            origin != .writes
            ? Self.versionWithOrigin : startRevision > 1 ? Self.versionWithStart : Self.version
        writer.write(version)
        writer.writeLengthPrefixed(Bytes(name.utf8))
        writer.write(group.rawValue)
        writer.write(UInt8(replicasWanted))
        writer.write(isDeleted)
        writer.writeVarint(UInt64(founders.count))
        for founder in founders {
            writer.write(founder.replica.rawValue)
            writer.write(founder.node.rawValue)
        }
        writer.writeVarint(UInt64(replicas.count))
        for replica in replicas {
            writer.write(replica.id.rawValue)
            writer.write(replica.node.rawValue)
            writer.write(replica.state.rawValue)
            writer.write(replica.replaces?.rawValue ?? 0)
        }
        if version == Self.versionWithStart { writer.write(startRevision) }
        if version == Self.versionWithOrigin { writer.write(origin.rawValue) }
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard Self.version...Self.versionWithOrigin ~= version else {
            throw .unsupportedVersion(UInt64(version))
        }
        name = String(decoding: try reader.readLengthPrefixed("name"), as: UTF8.self)
        group = GroupID(try reader.read("group"))
        replicasWanted = Int(try reader.read(UInt8.self, "replicas wanted"))
        isDeleted = try reader.readBool("deleted")
        (founders, replicas) = ([], [])
        for _ in 0..<(try reader.readCount("founders")) {
            let replica = ReplicaID(try reader.read("founder"))
            founders.append(Member(replica, node: NodeID(try reader.read("founder's node"))))
        }
        for _ in 0..<(try reader.readCount("replicas")) {
            let (id, node) = (
                ReplicaID(try reader.read("replica")), NodeID(try reader.read("node"))
            )
            let offset = reader.offset
            guard let state = State(rawValue: try reader.read("state")) else {
                throw .invalid(field: "state", offset: offset)
            }
            let replaced = try reader.read(UInt64.self, "replaces")
            replicas.append(
                Replica(id, on: node, state, replaces: replaced == 0 ? nil : ReplicaID(replaced)))
        }
        if version == Self.versionWithStart {
            let offset = reader.offset
            startRevision = try reader.read("start revision")
            guard 2..<(1 << 53) ~= startRevision else {
                throw .invalid(field: "start revision", offset: offset)
            }
        }
        if version == Self.versionWithOrigin {
            let offset = reader.offset
            guard let stated = Origin(rawValue: try reader.read("origin")), stated != .writes else {
                throw .invalid(field: "origin", offset: offset)
            }
            origin = stated
        }
        try reader.expectEnd()
    }
}
