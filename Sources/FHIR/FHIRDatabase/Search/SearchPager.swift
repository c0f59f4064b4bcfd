import FHIRSearch

/// Decides the total and the links of one page of a search, for any number of partitions.
///
/// Invariants:
/// 1. A page has at most `_count` matches, and none if the request only counts.
/// 2. The links name the revisions of the page, so all pages show the same state.
/// 3. No link carries the total, because a link can reach a caller who may see fewer resources.
struct SearchPager {
    private let asked: SearchsetRequest
    private let db: Database
    private let isCountOnly: Bool
    /// The total that an earlier page of this search has counted.
    let knownTotal: Int?

    /// - Parameter start: where the requested page starts.
    init(
        _ asked: SearchsetRequest, from start: PagePosition, isCountOnly: Bool,
        ignoring ignored: Set<QueryItem> = [], in db: Database
    ) {
        (self.asked, self.db, self.isCountOnly) = (asked, db, isCountOnly)
        knownTotal =
            asked.paging.token == nil
            ? nil
            : db.settings.caches.totals.total(
                for: CountedTotals.Key(db.access, asked, ignoring: ignored, at: start))
    }

    /// Whether the matches must be counted, unless this page has them all.
    var wantsCount: Bool {
        knownTotal == nil && (isCountOnly || asked.total == "accurate" || asked.total == "estimate")
    }

    /// Sets the page's total and links.
    ///
    /// - Parameters:
    ///   - here: the page's own position, with the revisions that were read.
    ///   - offsetMax: the largest offset of a link to the previous page.
    ///   - count: counts all matches. It is called only if `wantsCount` is true.
    func finish(
        _ page: inout SearchsetPage, at here: PagePosition, next: PagePosition?, offsetMax: Int,
        binding: @autoclosure () -> PageToken.Binding, count: () throws -> Int
    ) rethrows {
        let paging: Paging = asked.paging
        precondition(
            page.matches.count <= (isCountOnly ? 0 : paging.count),
            "a page has \(page.matches.count) matches for a _count of \(paging.count)")
        precondition(
            next == nil || next?.revisions == here.revisions,
            "the next page would be read at other revisions")
        if !isCountOnly, paging.token == nil, paging.offset == 0, next == nil {
            page.total = asked.total == "none" ? nil : page.matches.count
        } else {
            page.total = wantsCount ? try count() : knownTotal
        }
        if let next {
            page.next = next.token(binding())
            if let total = page.total {
                db.settings.caches.totals.remember(
                    total,
                    for: CountedTotals.Key(db.access, asked, ignoring: page.ignored, at: here))
            }
        }
        if !isCountOnly, let previous = here.previous(count: paging.count, offsetMax: offsetMax) {
            page.previous = (previous.token(binding()), min(paging.count, here.offset ?? 0))
        }
    }
}
