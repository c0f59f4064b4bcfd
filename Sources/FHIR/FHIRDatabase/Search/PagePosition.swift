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
    /// The time of the first page, for the prefix `ap`, in microseconds since 1970. 0 takes that of the view.
    var now = 0
    var moments: PartitionSnapshot.Moments?

    var snapshot: PartitionSnapshot {
        PartitionSnapshot(revisions: revisions, isPast: true, moments: moments)
    }

    /// Where a base of one partition continues.
    var onlyCursor: Search.Cursor { cursors[PartitionLayout.first] ?? .offset(offset ?? 0) }

    /// The results to pass over before the page.
    var skipped: Int { cursors.isEmpty ? offset ?? 0 : 0 }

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

    func token(of request: PageToken.Request, in db: Database) -> String {
        let isEarlier: Bool = db.hasWholeViews && db.clusterLevel < .six
        return Base64.url.encode(
            isEarlier
                ? PageToken.earlierBytes(of: self, request)
                : PageToken.bytes(of: self, request, incarnation: db.incarnation))
    }
}

extension PagePosition {
    /// - Throws: unless the token is of this request, and names only what this base can have.
    init(token: String, of request: PageToken.Request, in db: Database) throws(FHIRFailure) {
        let bytes: Bytes = Base64.url.decode(token.utf8) ?? []
        var found: PagePosition? = try? PageToken.position(
            in: bytes, request, incarnation: db.incarnation)
        if found == nil, db.hasWholeViews {
            found = try? PageToken.earlierPosition(in: bytes, request)
        }
        guard let found, found.cursors.keys.allSatisfy(db.layout.all.contains),
            [found.offset ?? 0, found.now].allSatisfy((0..<1 << 60).contains),
            found.revisions.values.allSatisfy({ $0 > .none }),
            db.readsAtMoments || found.isOfOneRevision
        else { throw PageToken.failure }
        self = found
    }

    private var isOfOneRevision: Bool {
        guard case .after(let last) = onlyCursor else { return moments == nil }
        return moments == nil && last.revision >= .none
            && last.revision <= revisions[PartitionLayout.first] ?? last.revision
    }
}
