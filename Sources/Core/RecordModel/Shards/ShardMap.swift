import Primitives

/// The shards of a keyspace: one record of group 0 (docs/decisions/0041-shards-are-replaced.md).
///
/// Invariants:
/// 1. `shards` are in key order, and cover all keys without overlap, unless they are the partitions of a FHIR base.
/// 2. A shard's keys never change, and its number is never used again.
/// 3. The targets of a change cover exactly the keys of its sources.
package struct ShardMap: Hashable, Sendable {
    package struct Shard: Hashable, Sendable {
        package var number: UInt32
        package var keys: KeyInterval
        /// In key order. Empty for the shards that a keyspace is created with, and for a target.
        package var origins: [Origin] = []

        package init(number: UInt32, keys: KeyInterval) {
            self.number = number
            self.keys = keys
        }
    }

    /// Keys of a shard that have always had the same sequence of revisions.
    package struct Origin: Hashable, Sendable {
        package var keys: KeyInterval
        /// The changes of these keys up to this revision were not copied.
        package var floor: Revision
        /// From this revision on, they share a sequence with the keys below them.
        package var joined: Revision

        package init(keys: KeyInterval, floor: Revision, joined: Revision) {
            self.keys = keys
            self.floor = floor
            self.joined = joined
        }
    }

    package static let shardsMax = 64
    package static let originsMax = 1_024
    package static let boundaryBytesMax = 1_024
    package static let splitBytesDefault: UInt64 = 8 << 30
    package static let splitBytesMin: UInt64 = 1 << 20

    package var keyspace: KeyspaceID
    /// Tells it from other keyspaces that have had its name.
    package var incarnation: UInt64
    package var replicas: Int
    package var partition: PartitionRule
    /// A shard that takes more disk space is split. 0: only on command.
    package var splitBytes: UInt64
    package var shards = [Shard(number: 1, keys: .everything)]
    /// The shards that are being filled to replace others; empty without a split or merge in progress.
    package var targets: [Shard] = []
    /// Replaced shards that still reject the requests in flight.
    package var retired: [UInt32] = []
    package var nextNumber: UInt32 = 2
    /// Why the last split or merge was given up, or why a split by size cannot begin.
    package var failure = ""
    /// Of a partitioned base: the base that was moved into it.
    package var movedFrom: KeyspaceID?

    package init(
        keyspace: KeyspaceID, incarnation: UInt64, replicas: Int, partition: PartitionRule,
        splitBytes: UInt64
    ) {
        self.keyspace = keyspace
        self.incarnation = incarnation
        self.replicas = replicas
        self.partition = partition
        self.splitBytes = splitBytes
    }

    /// The keyspace's identity within one cluster's backups. Splits and merges do not change it.
    package var identity: String {
        KeyspaceCreation.identity(
            of: keyspace.name, KeyspaceCreation(replicas: replicas, incarnation: incarnation))
    }

    /// Starts the key of a map's record in the `system` keyspace. The keyspace's name follows.
    package static let recordPrefix = Bytes("shards/".utf8)

    /// Every shard that has a Raft group.
    package var groups: [KeyspaceID] {
        ((shards + targets).map(\.number) + retired).map(keyspace.shard)
    }

    /// The shards that the targets replace.
    package var sources: [Shard] {
        shards.filter { shard in targets.contains { $0.keys.intersection(shard.keys) != nil } }
    }

    /// Names the split or merge in progress.
    package var transferID: String? {
        targets.first.map { "\(String(incarnation, radix: 16))-\($0.number)" }
    }

    /// The map that a backup holds.
    package var settled: ShardMap {
        var map = self
        (map.targets, map.retired, map.failure) = ([], [], "")
        return map
    }

    package func shard(of key: Bytes) -> Shard {
        shards.first { $0.keys.endsAfter(key) } ?? shards[shards.count - 1]
    }

    /// At least one, even for an empty interval.
    package func shards(of keys: KeyInterval) -> [Shard] {
        let found = shards.filter { $0.keys.intersection(keys) != nil }
        return found.isEmpty ? [shard(of: keys.lower)] : found
    }
}

extension ShardMap.Shard {
    /// The revision up to which some changes of these keys are missing.
    package func floor(of keys: KeyInterval) -> Revision {
        // Nothing is written at revision 1.
        origins.filter { $0.keys.intersection(keys) != nil && $0.floor > .initial }.map(\.floor)
            .max() ?? .none
    }

    /// The revision from which all these keys have had one sequence of revisions.
    package func ordered(_ keys: KeyInterval) -> Revision {
        origins.filter { $0.keys.intersection(keys) != nil }.dropFirst().map(\.joined).max()
            ?? .none
    }
}
