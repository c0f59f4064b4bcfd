import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The records `keyspace/NAME` and `shards/NAME` of group 0, and the members, at one revision.
struct PlacementRecords: Sendable {
    private static let prefix = Bytes("keyspace/".utf8)
    private static let shardsPrefix = ShardMap.recordPrefix

    var cluster: MembershipRecords
    /// By name.
    var placements: [Placement] = []
    /// By name.
    var shardMaps: [ShardMap] = []
    var revision: UInt64
    /// The placements of an offline restore have been written.
    var hasRestored = false
    var versions: [String: Revision] = [:]

    static func read(_ reader: RecordReader) throws(RecordReadFailure) -> Result<
        PlacementRecords, NodeError
    > {
        let stored = try reader.range(RangeRequest(range: .prefix(prefix))).records
        let maps = try reader.range(RangeRequest(range: .prefix(shardsPrefix))).records
        let hasRestored = try reader.record(RestoredKeyspaces.recordKey) != nil
        return try MembershipRecords.read(reader).flatMap { cluster in
            var found = PlacementRecords(
                cluster: cluster, revision: UInt64(reader.revision.rawValue),
                hasRestored: hasRestored)
            for record in stored {
                do throws(DecodingFailure) {
                    let placement = try Placement(decoding: record.value)
                    found.placements.append(placement)
                    found.versions[placement.name] = record.modRevision
                } catch {
                    return .failure(
                        .storage("cannot decode a placement in the system keyspace: \(error)"))
                }
            }
            for record in maps {
                do throws(DecodingFailure) {
                    found.shardMaps.append(try ShardMap(decoding: record.value))
                } catch {
                    return .failure(
                        .storage("cannot decode a shard map in the system keyspace: \(error)"))
                }
            }
            return .success(found)
        }
    }

    /// Whether a keyspace of this name, sharded or not, may have existed. Group 0's history tells, unless it has been
    /// compacted or begins with a restore.
    static func mayHaveExisted(_ name: String, in reader: RecordReader) throws(RecordReadFailure)
        -> Bool
    {
        guard reader.historyFloor <= .initial else { return true }
        for key in [
            prefix + name.utf8, shardsPrefix + name.utf8, RestoredKeyspaces.recordKey,
            RestoreRelease.key,
        ]
        where try !reader.history(of: key, limit: 1).isEmpty {
            return true
        }
        return false
    }

    static func key(of placement: Placement) -> Bytes { prefix + placement.name.utf8 }

    static func key(of map: ShardMap) -> Bytes { shardsPrefix + map.keyspace.name.utf8 }

    func placement(of group: GroupID) -> Placement? { placements.first { $0.group == group } }

    /// The revision at which its record was last written.
    func version(of placement: Placement) -> UInt64 {
        UInt64(versions[placement.name]?.rawValue ?? 0)
    }

    /// Writes the placement unless its record has changed since. A deleted keyspace without replicas loses its record.
    ///
    /// - Parameter addsReplicas: the members and the other keyspaces must be unchanged too. A member that is being
    ///   removed then gets no replica, and two new keyspaces do not share a group.
    func writing(_ placement: Placement, addsReplicas: Bool = false) -> TxnRequest {
        let key = Self.key(of: placement)
        var compares = [
            Compare(
                range: .key(key), relation: .equal,
                target: .modRevision(versions[placement.name] ?? .none))
        ]
        if addsReplicas {
            let later = Compare.Target.modRevision(Revision(Int64(revision)).next)
            compares.append(
                Compare(range: .key(MembershipRecords.key), relation: .less, target: later))
            if versions[placement.name] == nil {
                compares.append(
                    Compare(range: .prefix(Self.prefix), relation: .less, target: later))
                compares.append(
                    Compare(range: .prefix(Self.shardsPrefix), relation: .less, target: later))
            }
        }
        let isGone = placement.isDeleted && placement.replicas.isEmpty
        return TxnRequest(
            compares: compares,
            success: [
                isGone
                    ? .deleteRange(DeleteRangeRequest(range: .key(key)))
                    : .put(PutRequest(key: key, value: placement.encoded()))
            ])
    }

    /// Writes or deletes a shard map together with its shards' placements, unless any of them has changed.
    func writing(_ new: ShardMap?, over old: ShardMap?, with placements: [Placement]) -> TxnRequest
    {
        var txn = TxnRequest(compares: [], success: [])
        for part in placements.map({ writing($0, addsReplicas: !$0.isDeleted) }) {
            txn.compares += part.compares.filter { !txn.compares.contains($0) }
            txn.success += part.success
        }
        guard let key = (new ?? old).map(Self.key) else { return txn }
        txn.compares.append(
            Compare(
                range: .key(key), relation: .equal,
                target: old.map { .value($0.encoded) } ?? .version(0)))
        txn.success.append(
            new.map { .put(PutRequest(key: key, value: $0.encoded)) }
                ?? .deleteRange(DeleteRangeRequest(range: .key(key))))
        return txn
    }
}
