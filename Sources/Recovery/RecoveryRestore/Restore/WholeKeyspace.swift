import Primitives
import RecordModel
import RecoveryRepository

/// A keyspace of a backup as clients see it: all its shards together.
package struct WholeKeyspace {
    /// A keyspace that is not sharded has one.
    package struct Shard {
        /// Of the source's `keyspaces`.
        package var index: Int
        package var keys: KeyInterval
        /// The last that the source has.
        package var revision: Revision

        package init(index: Int, keys: KeyInterval, revision: Revision) {
            (self.index, self.keys, self.revision) = (index, keys, revision)
        }
    }

    package let id: KeyspaceID
    /// In key order.
    package let shards: [Shard]
    /// nil if it is not sharded.
    package let map: ShardMap?

    package init(id: KeyspaceID, shards: [Shard], map: ShardMap?) {
        (self.id, self.shards, self.map) = (id, shards, map)
    }

    package static func all(in source: any RestoreSource) throws -> [WholeKeyspace] {
        let keyspaces = source.keyspaces
        func shard(_ index: Int, _ keys: KeyInterval) -> Shard {
            Shard(index: index, keys: keys, revision: keyspaces[index].point.revision)
        }
        let plain = keyspaces.indices.filter { !keyspaces[$0].id.isShard }.map {
            WholeKeyspace(id: keyspaces[$0].id, shards: [shard($0, .everything)], map: nil)
        }
        return try plain
            + source.shardMaps().map { map in
                let shards = map.shards.compactMap { part in
                    keyspaces.firstIndex {
                        $0.id == map.keyspace.shard(part.number) && $0.family == map.identity
                    }.map { shard($0, part.keys) }
                }
                return WholeKeyspace(id: map.keyspace, shards: shards, map: map)
            }
    }

    /// The parts whose rows are each in key order: the partitions of a FHIR base, or else the whole keyspace.
    package var orderedParts: [WholeKeyspace] {
        guard let map, map.isPartitionedBase else { return [self] }
        return zip(map.groups, shards).map { WholeKeyspace(id: $0, shards: [$1], map: map) }
    }

    /// - Parameter id: a `KeyspaceID.orderedPart`.
    package static func part(_ id: KeyspaceID, of source: any RestoreSource) throws
        -> WholeKeyspace?
    {
        try all(in: source).flatMap(\.orderedParts).first { $0.id == id }
    }

    /// The same across splits and merges, and different after the keyspace is deleted and created again.
    package func identity(in source: ChainSource) -> String {
        map?.identity ?? source.parts[shards[0].index].identity
    }

    package func revision(of key: ArraySlice<UInt8>) -> Revision {
        let shard = shards.first { $0.keys.upper.map { compareBytes(key, $0[...]) < 0 } ?? true }
        return shard?.revision ?? .none
    }

    /// - Parameter rows: of the shard with this index.
    package func cursor(_ rows: @escaping (Int) throws -> any RowStream) -> RowCursor {
        RowCursor(JoinedRows(shards.map(\.index), rows))
    }
}

extension KeyspaceID {
    /// The one of `WholeKeyspace.orderedParts` that has this group.
    package var orderedPart: KeyspaceID { isFHIR ? self : whole }

    /// The claims, markers and fences of a partition, which are no records of users.
    package func isBookkeeping(_ key: ArraySlice<UInt8>) -> Bool {
        isFHIR && isShard && key.first == UInt8(ascii: "$")
    }
}

extension RestoreSource {
    /// `RestoredKeyspace.restoredThrough` of the shard that has a key.
    package func restoredThrough(in keyspace: WholeKeyspace?) -> (ArraySlice<UInt8>) -> Revision {
        guard let keyspace else { return { _ in .none } }
        let shards = keyspace.shards.map {
            WholeKeyspace.Shard(
                index: $0.index, keys: $0.keys, revision: keyspaces[$0.index].restoredThrough)
        }
        return WholeKeyspace(id: keyspace.id, shards: shards, map: keyspace.map).revision(of:)
    }
}
