import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Remembers how far replays have gone under each of a group's history floors (docs/formats/system-records.md).
///
/// A replay recognises its work by the versions in the history. After a compaction, a key that it created and that a
/// client has deleted looks like one that was never created.
struct ReplayLedger {
    let store: any Store
    let context: RequestContext
    /// For a partitioned base, which counts as one group.
    let partitionsFloor: () async throws -> Int64

    /// Records that transactions up to a time are about to be replayed.
    ///
    /// - Returns: the latest such time from before the group's last compaction.
    func begin(through time: UTCTime) async throws -> UTCTime? {
        let (map, group) = (store.shards(of: context.keyspace), context.located)
        let (floor, epoch): (Int64, String) =
            try await map != nil && !group.isShard
            ? (partitionsFloor(), "")
            : store.scanned(context) { ($0.historyFloor.rawValue, "\($0.skippedRevisions.end)") }
        let prefix = "replay/\(context.keyspace)/\(map.map { "\($0.incarnation)" } ?? epoch)/"
        let own = Bytes("\(prefix)\(group)/\(floor)".utf8)
        let system = context.with(.system)
        let records: [Record] = try await store.scanned(system) {
            reader throws(RecordReadFailure) in
            try reader.range(RangeRequest(range: .prefix(Bytes(prefix.utf8)))).records
        }
        func latest(_ isCounted: (Bytes) -> Bool) -> UTCTime? {
            records.filter { isCounted($0.key) }.map(Self.time).max()
        }
        if latest({ $0 == own }).map({ $0 < time }) ?? true {
            let put = PutRequest(key: own, value: Bytes("\(time.microseconds)".utf8))
            // A retention policy moves the floor all the time. Only the furthest of the earlier entries matters.
            let superseded: [RecordModel.Operation] =
                records
                .filter { $0.key != own && $0.key.starts(with: "\(prefix)\(group)/".utf8) }
                .sorted { Self.time(of: $0) < Self.time(of: $1) }.dropLast()
                .map { .deleteRange(DeleteRangeRequest(range: .key($0.key))) }
            let txn = TxnRequest(success: superseded + [.put(put)])
            _ = try await store.submit(.operation(.txn(txn)), system).get().result.mapError(
                NodeError.refused
            ).get()
        }
        guard floor != 0 else { return nil }
        // The entries of a shard that has been replaced count for all shards.
        let others: [String] = (map?.groups ?? []).filter { $0 != group }.map { "\(prefix)\($0)/" }
        return latest { key in key != own && !others.contains { key.starts(with: $0.utf8) } }
    }

    /// An unreadable entry may cover any transaction.
    private static func time(of entry: Record) -> UTCTime {
        UTCTime(microseconds: UInt64(String(decoding: entry.value, as: UTF8.self)) ?? .max)
    }
}
