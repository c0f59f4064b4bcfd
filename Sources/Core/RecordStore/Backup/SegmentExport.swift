import Primitives
import RecordModel

/// One group's changes for an archive segment or a differential point, read in pages that the other replicas can confirm.
///
/// It does not end below the shard's last merge. Up to that revision, a higher revision may have an earlier timestamp,
/// so no time would divide the archived changes from the rest.
package struct SegmentExport: Sendable {
    /// Rows at which a page ends.
    package static let pageBytes = 32 << 20
    /// A segment lists all leases if there are no more than this, and otherwise those that its rows name.
    private static let leasesListedMax = 256

    package struct Page: Sendable {
        package var after: Revision
        package var through: Revision
        /// Of all changes in the page's revisions; nil if there are none.
        package var digest: LogicalDigest?
        /// Whole rows, without those that are archived already.
        package var chunks: [Bytes]
    }

    private let reader: RecordReader
    private let after: Revision
    private let archived: [ArchivedRange]
    private let isWhole: Bool
    private let pageBytes: Int
    private var leases: Set<LeaseID> = []
    private var isAtEnd = false
    package private(set) var through: Revision
    package private(set) var count: UInt64 = 0
    package private(set) var digest = LogicalDigest()
    /// The timestamp of the first change that is left for the next segment.
    package private(set) var nextTimestamp: HybridTimestamp?

    /// nil if the history after `after` is gone.
    ///
    /// - Parameters:
    ///   - archived: what the backups have of a new shard's ancestors.
    ///   - isWhole: read all changes, and list all leases.
    package init?(
        _ reader: RecordReader, after: Revision, archived: [ArchivedRange] = [],
        isWhole: Bool = false, pageBytes: Int = pageBytes
    ) {
        guard reader.historyFloor <= after, after <= reader.revision else { return nil }
        self.reader = reader
        self.after = after
        self.archived = archived
        self.isWhole = isWhole
        self.pageBytes = pageBytes
        through = after
    }

    package mutating func next() throws -> Page? {
        if isAtEnd { return nil }
        let export = try reader.exportChanges(after: through, bytesTarget: pageBytes)
        var page = Page(
            after: through, through: export.through, digest: export.count > 0 ? export.digest : nil,
            chunks: export.chunks)
        if archived.contains(where: { $0.revision > through }) {
            page.chunks = try export.chunks.map(withoutArchived).filter { !$0.isEmpty }
            for rows in page.chunks { count += digest.add(rows: rows[...]) }
        } else {
            count += export.count
            digest.add(export.digest)
        }
        (through, nextTimestamp) = (export.through, export.nextTimestamp)
        if !isWhole { leases.formUnion(export.leases) }
        let merge = try reader.metadata(leases: []).merge
        isAtEnd = nextTimestamp == nil || !isWhole && merge?.revision ?? .none <= through
        return page
    }

    private func withoutArchived(_ rows: Bytes) throws -> Bytes {
        var (rest, kept) = (rows[...], Bytes())
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            if !archived.includes(row) { kept += row.encoded }
        }
        return kept
    }

    /// Where the export has got to. It states only the gaps among its own revisions, such as the one before a
    /// re-created keyspace's first write, or all gaps of a shard that replaces others.
    package var point: RestoreCommand.Point {
        var point = reader.restorePoint
        let first = archived.isEmpty ? after : .initial
        let gaps = point.skippedRevisions.gaps.filter {
            first <= $0.point && $0.resumed <= through
        }
        (point.revision, point.skippedRevisions) = (through, SkippedRevisions(gaps) ?? .none)
        return point
    }

    /// After the last page.
    package func metadata() throws -> (metadata: KeyspaceMetadata, hasAllLeases: Bool) {
        if isWhole { return (try reader.metadata(), true) }
        var listed = try reader.leases(from: LeaseID(.min), limit: Self.leasesListedMax + 1)
        let hasAll = listed.count <= Self.leasesListedMax && nextTimestamp == nil
        if !hasAll { listed = try leases.compactMap { try reader.lease($0) } }
        return (try reader.metadata(leases: listed), hasAll)
    }
}
