import AccessModel
import Primitives
import RecordModel
import RecordStore

@testable import RecoveryReconciliation

/// Lets a reconciliation read shards in memory. Its pages are short, so that they end within the archive's ranges.
final class ShardsAsCluster: ReconciledCluster {
    var shards: [KeyspaceID: Shard]
    var policy: Policy?
    var settings: [String: String]?
    /// nil if the caller may not read it.
    var auditLog: [AuditEntry]?
    private(set) var (pagesRead, historiesRead): (Int, Int) = (0, 0)

    init(_ shards: [KeyspaceID: Shard]) { self.shards = shards }

    func survey() throws -> ClusterSurvey {
        let groups: [ClusterSurvey.Group] = try shards.map { id, shard in
            let reader = try shard.store.makeReader()
            return ClusterSurvey.Group(
                id, revision: reader.revision,
                retention: try reader.metadata().retention ?? .initial(of: id))
        }
        return ClusterSurvey(
            groups: groups.sorted { $0.id < $1.id }, settings: settings, policy: policy)
    }

    func keys(in group: KeyspaceID, from start: Bytes, before end: Bytes?) throws -> KeyPage {
        pagesRead += 1
        let range = KeyRange(key: start, rangeEnd: end ?? [0])
        let records: [Record] =
            try shards[group]?.store.makeReader().range(RangeRequest(range: range)).records ?? []
        return KeyPage(
            records.prefix(100).map { ($0.key, $0.modRevision) }, hasMore: records.count > 100)
    }

    func histories(of keys: [Bytes], in group: KeyspaceID, limit: Int) throws -> [KeyHistory] {
        historiesRead += keys.count
        let reader = try shards[group]?.store.makeReader()
        return try keys.map { key in
            let versions: [RecordVersion] = try reader?.history(of: key, limit: limit + 1) ?? []
            return KeyHistory(
                Array(versions.prefix(limit)), hasMore: versions.count > limit,
                compactedThrough: reader?.historyFloor ?? .none)
        }
    }

    func readAuditLog(since: UTCTime, _ visit: @escaping (AuditEntry) -> Void) -> Bool {
        for entry in auditLog ?? [] where entry.time >= since { visit(entry) }
        return auditLog != nil
    }
}
