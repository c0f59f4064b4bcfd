import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import Threading

extension Searcher {
    /// Merges the matches of the partitions, and then finds the included resources.
    func pageFromPartitions(_ asked: SearchsetRequest) async throws(FHIRFailure) -> SearchsetPage {
        try asked.checkTotal()
        let probe = try WithheldProbe(asked, in: db)
        guard asked.paging.token == nil else {
            return try await partitionedPage(asked, at: PartitionSnapshot()).0.page
        }
        // Clients see milliseconds, so `gt` skips the rest of the last one that they have seen.
        let skipsTies = asked.items.flatMap(\.comparisons).contains {
            $0.name == "_lastUpdated" && ["gt", "sa"].contains($0.value.prefix(2))
        }
        let needsAll: Bool =
            !isWithinOneRecord(asked.target)
            && db.leadPartition(asked.target, asked.selecting) == nil
        return try await db.atOneMoment(
            needsAll: needsAll, reading: needsAll && asked.reachesFurther ? .everything : nil,
            endsMillisecond: asked.items.contains {
                $0.name == "_lastUpdated" || $0.value.contains("_lastUpdated")
            }
        ) { (found: FoundPage, read) in
            // No partition that may have matches must be able to write an older one than the client will see.
            let searched = found.searched.compactMap { read.readings[$0] }
            let times =
                found.page.next == nil
                ? found.page.matches.map(\.record.timestamp.microseconds)
                : searched.map(\.newestChange)
            let newest = times.max().map { skipsTies ? $0 - $0 % 1_000 + 999 : $0 } ?? 0
            return read.isConsistent && searched.allSatisfy { newest <= $0.closed }
        } isComplete: {
            $0.page.next == nil
        } _: {
            var (found, read) = try await partitionedPage(asked, at: $0)
            guard let probe else { return (found, read) }
            // In another state, a resource could be missing from the page without the notice.
            let probed = try? await probe.searcher.partitionedPage(probe.request, at: read)
            found.page.notices += WithheldProbe.notices(probed?.0.page)
            read = probed?.1 ?? read
            return (found, read)
        }.value.page
    }

    private typealias FoundPage = (page: SearchsetPage, searched: [Int])

    private func partitionedPage(_ asked: SearchsetRequest, at start: PartitionSnapshot)
        async throws(FHIRFailure) -> (FoundPage, PartitionSnapshot)
    {
        let paging = asked.paging
        let includes = asked.selecting.filter {
            ["_include", "_revinclude"].contains($0.name.prefix { $0 != ":" })
        }
        let isWithinOne = isWithinOneRecord(asked.target)
        func binding(_ items: [QueryItem]) -> PageToken.Binding {
            .digest(
                "\(db.router.incarnation)\(isWithinOne ? "*" : "") \(asked.path)?\(PercentCoding.encode(items))"
            )
        }
        var (token, snapshot) = (
            PagePosition(offset: paging.offset, now: Int(wallClockMicroseconds())), start
        )
        if let text = paging.token {
            token = try PagePosition(token: text, binding(asked.selecting), in: db)
            snapshot = token.snapshot
        }
        let isCountOnly = try ResultShape(asked.items, types: []).isCountOnly || paging.count == 0
        if isCountOnly { (token.cursors, token.offset) = ([:], 0) }
        let skipped = token.cursors.isEmpty ? token.offset ?? 0 : 0
        guard skipped <= db.limits.partitionedOffsetMax else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "_offset may be at most \(db.limits.partitionedOffsetMax) in a partitioned base. Follow the next links instead"
            )
        }
        if asked.explains { try await db.withView { try Self.checkMayExplain($0) } }

        var call = SearchCall(
            path: asked.path, base: asked.base,
            items: asked.selecting.filter { !includes.contains($0) }, now: token.now,
            countedTypes: asked.shownTypes)
        var lead = db.leadPartition(asked.target, call.items)
        if isWithinOne {
            (call.mode, lead) = (.all, lead ?? PartitionLayout.first)
        }
        call.namesCounted = auditsCounts(of: asked)
        var hasWithheld = false
        if lead == nil, snapshot.moments != nil {
            hasWithheld = try await call.planJoins(on: db, at: snapshot)
        }
        let pager = SearchPager(asked, from: token, isCountOnly: isCountOnly, in: db)
        let wantsTotal: Bool = pager.wantsCount
        var total: Int?
        // The plan tells whether an offset has skipped any matches.
        if wantsTotal || call.namesCounted && asked.explains && skipped > 0 {
            call.total = asked.total == "estimate" ? .estimate : .accurate
        }
        if wantsTotal, !token.cursors.isEmpty {
            // The page leaves out the partitions that have no more results.
            let counts = try await PartitionedSearch(
                call, on: db, at: snapshot, lead: lead,
                into: MergedPage(skipping: 0, count: 0, bytesMax: db.limits.pageBytesMax)
            ).replies.values
            noteSelected(by: Array(counts))
            total = counts.reduce(0) { $0 + $1.total }
            call.total = .none
        }
        let search = try await PartitionedSearch(
            call, on: db, at: snapshot, lead: lead, cursors: token.cursors,
            into: MergedPage(
                skipping: skipped, count: isCountOnly ? 0 : paging.count,
                bytesMax: db.limits.pageBytesMax))
        let (found, cursors, replies) = (
            search.matches, search.merged.cursors, Array(search.replies.values)
        )
        noteSelected(by: replies)
        guard search.merged.toSkip == 0 || cursors.isEmpty else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "_offset is beyond the resources that one request may examine. Follow the next links instead"
            )
        }

        var (page, read) = try await ViewRunner(db, at: search.snapshot).run(
            ViewOptions(base: asked.base)
        ) { [now = token.now] view in
            view.now = Int64(now)
            var page = try SearchsetPage(
                asked, types: replies[0].types, unknown: replies[0].unknown, view)
            var including = Search(view, types: [])
            for item in includes { _ = try including.add(item.name, item.value) }
            try page.show(found, including: including.included(for: found), view)
            return page
        }
        page.noteHolds(hasWithheld || search.hasWithheld)
        page.metHolds = page.metHolds || replies.contains(where: \.metHolds)
        let lag: Int = try cursors.isEmpty ? 0 : db.partitioned.clockLag()
        let later =
            read.moments == nil || read.isPast
            ? search.snapshot : read.forLaterPages(start: token.now + lag)
        (token.revisions, token.moments) = (later.revisions, later.moments)
        let seen: Int = found.isEmpty ? 0 : skipped + page.matches.count
        pager.finish(
            &page, at: token, next: token.advanced(by: found.count, to: cursors),
            offsetMax: db.limits.partitionedOffsetMax,
            binding: binding(asked.selecting.filter { !replies[0].unknown.contains($0) })
        ) { total ?? max(seen, replies.reduce(0) { $0 + $1.total }) }
        if asked.explains, let first = search.replies.min(by: { $0.key < $1.key }) {
            page.plan = "\(first.value.plan), partitions=\(search.snapshot.revisions.count)"
        }
        let searched = search.snapshot.contentReadings.keys.filter {
            isWithinOne || search.replies[$0] != nil
        }
        return ((page, searched), read)
    }

    /// Whether one partition finds all matches by itself, because they depend on each other.
    private func isWithinOneRecord(_ target: SearchTarget) -> Bool {
        switch target {
        case .lastN, .everything("Patient", _?): true
        default:
            db.access.grant.patient != nil
                && db.access.grant.scopes.allSatisfy { $0.context == .patient }
        }
    }

    private func noteSelected(by replies: [SearchCall.Reply]) {
        guard let audit = db.audit else { return }
        let counted = Set(replies.flatMap { $0.counted ?? [] })
        let isFew: Bool =
            counted.count <= db.limits.auditedCountPatientsMax
            && replies.allSatisfy { $0.counted != nil }
        audit.note(patients: replies.flatMap(\.chained) + (isFew ? Array(counted) : []))
    }

}

extension SearchsetRequest {
    /// Whether a later page may read resources that do not match the first page's criteria.
    fileprivate var reachesFurther: Bool {
        guard case .resources = target else { return true }
        return selecting.contains { item in
            item.name.contains(".")
                || ["_include", "_revinclude", "_has", "_filter", "_list"].contains(
                    item.name.prefix { $0 != ":" })
        }
    }
}
