import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import Primitives
import RecordModel
import RecordStore

/// One page of the patients who nominate a pharmacy in the registry, in the order in which their records were last written.
package struct Nominations: Sendable {
    private static let pageCount = 50

    package var numbers: [String]
    /// Continues after this page, at any later time. nil if there was nothing new.
    package var cursor: String?
    package var hasMore: Bool

    init(numbers: [String] = [], cursor: String? = nil, hasMore: Bool = false) {
        (self.numbers, self.cursor, self.hasMore) = (numbers, cursor, hasMore)
    }

    /// Joins whole pages of the partitions, as many as make one page.
    ///
    /// - Parameter cursors: those that the pages started after.
    init(joining pages: [Nominations], after cursors: [String]) {
        self.init()
        var cursors = cursors
        for (index, page) in pages.enumerated() {
            let fits = numbers.count + page.numbers.count <= Self.pageCount
            hasMore = hasMore || page.hasMore || !fits
            guard fits, let next = page.cursor else { continue }
            numbers += page.numbers
            cursors[index] = next
            cursor = cursors.joined(separator: ";")
        }
    }

    /// Each partition's part of a joined cursor. An empty one starts at the beginning.
    static func cursors(in joined: String?, count: Int) -> [String] {
        let parts = (joined ?? "").split(separator: ";", omittingEmptySubsequences: false)
        return parts.count == count ? parts.map(String.init) : Array(repeating: "", count: count)
    }

    /// - Parameter cursor: one from another base, or from before a restore or move, starts at the beginning.
    init(of pharmacy: String, after cursor: String?, base: String, in view: SearchView)
        throws
    {
        let epoch: Bytes = try Partition.epoch(of: view.reader) ?? []
        let history = String(fingerprint(Bytes("\(base) ".utf8) + epoch), radix: 16)
        var start: VersionPosition?
        if let fields = cursor?.split(separator: " "), fields.count == 3, fields[0] == history,
            let revision = Int64(fields[1]), (0...view.revision.rawValue).contains(revision),
            let subRevision = UInt32(fields[2]), subRevision < .max
        {
            start = VersionPosition(revision: Revision(revision), subRevision: subRevision)
        }
        let nominates: Criterion = view.serviceTerms.criterion(value: pharmacy)
        let found = try view.find(
            "Patient", [nominates, .inOwnPartition], after: start, limit: Self.pageCount)
        self.init(
            numbers: found.hits.compactMap { ResourceKey($0.key)?.id }.filter {
                NHSNumber.isValid($0)
            },
            cursor: (found.stoppedAt ?? found.hits.last?.position).map {
                "\(history) \($0.revision.rawValue) \($0.subRevision)"
            },
            hasMore: found.hits.count == Self.pageCount || found.stoppedAt != nil)
    }
}
