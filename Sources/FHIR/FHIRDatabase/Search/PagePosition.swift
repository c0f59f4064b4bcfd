import FHIRSearch
import Primitives
import RecordModel

/// Where a page of a search or history starts, in each partition of a base. It names results by their positions, so
/// that no sort value appears in a URL.
struct PagePosition: Sendable {
    /// The revisions of the first page, at which the later pages are read.
    var revisions: [Int: Revision] = [:]
    /// Of the partitions that have more results. Without any, the page starts at `offset`.
    var cursors: [Int: Search.Cursor] = [:]
    /// The number of results before the page; nil in a history.
    var offset: Int?
    /// The time of the first page, for the prefix `ap`, in microseconds since 1970.
    var now = 0
    /// CRC-32C of the parameters that select the resources. Only a token with a checksum carries it.
    var query: UInt32 = 0
    var moments: PartitionSnapshot.Moments?

    var snapshot: PartitionSnapshot {
        PartitionSnapshot(revisions: revisions, isPast: true, moments: moments)
    }

    /// Where a base of one partition continues.
    var onlyCursor: Search.Cursor { cursors[PartitionLayout.first] ?? .offset(offset ?? 0) }

    /// The position of the next page; nil if no partition has more results.
    func advanced(by results: Int, to cursors: [Int: Search.Cursor]) -> PagePosition? {
        guard !cursors.isEmpty else { return nil }
        var next = self
        (next.cursors, next.offset) = (cursors, offset.map { $0 + results })
        return next
    }

    /// The position of the page before; nil if there is none, or if it starts beyond `offsetMax`.
    func previous(count: Int, offsetMax: Int) -> PagePosition? {
        guard let offset, offset > 0, offset - count <= offsetMax else { return nil }
        var previous = self
        (previous.cursors, previous.offset) = ([:], max(0, offset - count))
        return previous
    }

    func token(_ binding: PageToken.Binding) -> String {
        PageToken(binding: binding, position: .snapshot(self)).text
    }
}

extension PagePosition {
    /// - Throws: `invalidRequest` unless the token is of this request, and names only partitions of this base.
    init(token: String, _ binding: PageToken.Binding, in db: Database) throws(FHIRFailure) {
        guard case .snapshot(let position) = try PageToken(token, binding).position,
            position.cursors.keys.allSatisfy(db.layout.all.contains),
            position.moments == nil || db.readsAtMoments
        else { throw PageToken.failure }
        self = position
    }
}
