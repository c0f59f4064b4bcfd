import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import StoreAPI

/// A backup, and the keyspaces that were created after its moment: empty, and with their last partitions or shards.
///
/// They are restored and not just created, so that they get their holds, and never issue a revision of the old cluster.
final class NewKeyspaces: RestoreSource {
    private let source: (any RestoreSource)?
    private let empty: [RestoredKeyspace]
    let id: String
    var keyspaces: [RestoredKeyspace] { (source?.keyspaces ?? []) + empty }
    var cluster: ClusterID? { source?.cluster }
    var policy: Policy? { source?.policy }
    var settings: ClusterSettings? { source?.settings }

    private final class NoRows: RowStream {
        func next() -> Bytes? { nil }
    }

    /// - Parameter empty: from `groups`.
    init(_ empty: [RestoredKeyspace], besides source: (any RestoreSource)?) throws {
        (self.source, self.empty) = (source, empty)
        let lines: [String] = [source?.id ?? ""] + empty.map { "new \($0.id)" }
        id = Hex.encode(try Crypto.sha256(lines.joined(separator: "\n").utf8))
    }

    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
        guard let source, !empty.contains(where: { $0.id == keyspace }) else { return NoRows() }
        return try source.rows(of: keyspace, skippingThrough: key)
    }

    func changes(of keyspace: KeyspaceID, after revision: Revision) throws -> any RowStream {
        guard let source, !empty.contains(where: { $0.id == keyspace }) else { return NoRows() }
        return try source.changes(of: keyspace, after: revision)
    }

    /// The groups of the keyspaces that the archive's end has, and that a restore lacks.
    ///
    /// A keyspace that began with a load, a restore or a move is left out, because no replay can bring back those records.
    @inline(never) static func groups(
        after restored: RestorePlan, in trusted: Chain, identities: [AgeIdentity],
        workspace: Workspace, where isWanted: (_ name: String) -> Bool
    ) async throws -> [RestoredKeyspace] {
        let chain: Chain = try await trusted.withUntrusted(workspace: workspace).beforeFork()
        let spans: [Chain.Span] = chain.spans.filter { $0.point.cluster == restored.point.cluster }
        guard let last = spans.reversed().max(by: { $0.end < $1.end }) else { return [] }
        var end = RestorePlan(last, chain)
        let earlier: Set<String> = Set(
            (restored.keyspaces + restored.division.last.parts).map(\.keyspaceName))
        let parts: [Chain.Part] = end.keyspaces.filter {
            $0.replicas != nil && !earlier.contains($0.keyspaceName) && isWanted($0.keyspaceName)
        }
        guard !parts.isEmpty else { return [] }
        (end.keepsErased, end.allowsPartialTransactions) = (true, true)
        let source = try await ChainSource(
            end, in: chain, share: Set(parts.map(\.name)), identities: identities,
            workspace: workspace)
        let wanted: Set<String> = Set(parts.map(\.identity))
        let archived: [RestoredKeyspace] = zip(source.parts, source.keyspaces)
            .filter { wanted.contains($0.0.identity) }.map(\.1)
        let filled: Set<KeyspaceID> = Set(
            archived.filter {
                $0.isClosed || !$0.point.skippedRevisions.gaps.isEmpty
                    || $0.metadata.shardMap?.movedFrom != nil
            }.map(\.id.whole))
        return archived.filter { !filled.contains($0.id.whole) }.map(\.emptied)
    }
}
