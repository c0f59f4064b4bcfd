import FHIRSearch
import RecordModel
import Synchronization
import Threading

/// Finds one page of a search, with its total and links. A `SearchCall` finds the matches: in the view that shows the
/// page if that has the whole base, and otherwise in each partition beforehand.
///
/// Invariants:
/// 1. A page has at most `_count` matches, and none if the request only counts.
/// 2. The links name the revisions of the page, so all pages show the same state.
/// 3. No link carries the total, because a link can reach a caller who may see fewer resources.
struct SearchPager: Sendable {
    let asked: SearchsetRequest
    let db: Database
    let start: PagePosition
    let call: SearchCall
    private let includes: [QueryItem]
    /// The total that an earlier page of this search has counted.
    private let knownTotal: Int?
    /// Whether the matches must be counted, unless this page has them all.
    let wantsCount: Bool

    static func page(_ asked: SearchsetRequest, in db: Database) async throws(FHIRFailure)
        -> SearchsetPage
    {
        try asked.checkTotal()
        let probe: WithheldProbe? = try WithheldProbe(asked, in: db)
        let position: PagePosition? = try await position(of: asked, in: db)
        guard db.hasWholeViews else {
            guard let position else { return try await firstMergedPage(asked, probe, in: db) }
            return try await SearchPager(asked, from: position, in: db).mergedPage(
                at: position.snapshot
            ).value.page
        }
        let caches: FHIRCaches = db.settings.caches
        let number: String? = db.services.remoteRegistry == nil ? nil : asked.nhsNumber
        // A base whose patients are its own must not wait for the registry.
        let follows: Bool = !db.services.isEmpty || caches.followsRegistry.load(ordering: .relaxed)
        return try await db.replica.withView(
            base: asked.base, at: position?.revisions[PartitionLayout.first],
            hints: ReadHints(patient: follows ? number : nil), isOptimistic: true,
            isBrief: asked.isBrief
        ) { view in
            if number != nil {
                let isFollowed: Bool = try view.patientRecords.followsRegistry()
                caches.followsRegistry.store(isFollowed, ordering: .relaxed)
            }
            var page = try SearchPager(asked, from: position, in: db).page(in: view)
            if let probe {
                page.notices += WithheldProbe.notices(
                    try? view.unscreened {
                        try SearchPager(probe.request, in: probe.searcher.db).page(in: view)
                    })
            }
            return page
        }
    }

    /// - Parameter position: from the request's token.
    init(_ asked: SearchsetRequest, from position: PagePosition? = nil, in db: Database) {
        let isCountOnly: Bool =
            asked.paging.count == 0 || asked.items.last { $0.name == "_summary" }?.value == "count"
        var start: PagePosition =
            position ?? PagePosition(offset: asked.paging.offset, now: db.searchTime)
        knownTotal = position.flatMap {
            db.settings.caches.totals.total(
                for: CountedTotals.Key(db.access, asked, ignoring: [], at: $0))
        }
        wantsCount =
            knownTotal == nil
            && (isCountOnly || asked.total == "accurate" || asked.total == "estimate")
        if isCountOnly { (start.cursors, start.offset) = ([:], 0) }

        var call = SearchCall(
            path: asked.path, base: asked.base, items: asked.selecting, now: start.now,
            mode: db.isWithinOneRecord(asked.target) ? .all : .own, cursor: start.onlyCursor,
            count: isCountOnly ? 0 : asked.paging.count, bytesMax: db.limits.pageBytesMax,
            countedTypes: asked.shownTypes)
        call.resultForm = asked.resultForm
        if wantsCount { call.total = asked.total == "estimate" ? .estimate : .accurate }
        call.namesCounted =
            (wantsCount || asked.explains) && Searcher(db: db).auditsCounts(of: asked)
        let includes: [QueryItem] = asked.additions == nil ? call.items.filter(\.isInclude) : []
        if !includes.isEmpty { call.items.removeAll(where: \.isInclude) }
        (self.asked, self.db, self.start, self.call, self.includes) = (
            asked, db, start, call, includes
        )
    }

    private static func position(of asked: SearchsetRequest, in db: Database)
        async throws(FHIRFailure) -> PagePosition?
    {
        guard let token = asked.paging.token else { return nil }
        do {
            return try PagePosition(token: token, of: request(asked, ignoring: [], db), in: db)
        } catch {
            // A client may have added parameters that the search ignores.
            var call: SearchCall = SearchPager(asked, in: db).call
            (call.count, call.total) = (0, .none)
            let ignored = Set(try await db.call(call, in: PartitionLayout.first).unknown)
            return try PagePosition(token: token, of: request(asked, ignoring: ignored, db), in: db)
        }
    }

    private static func request(
        _ asked: SearchsetRequest, ignoring ignored: Set<QueryItem>, _ db: Database
    ) -> PageToken.Request {
        PageToken.Request(
            path: asked.path,
            items: ignored.isEmpty
                ? asked.selecting : asked.selecting.filter { !ignored.contains($0) },
            isWithinOneRecord: db.isWithinOneRecord(asked.target))
    }

    /// - Parameter view: of the whole base.
    private func page(in view: SearchView) throws -> SearchsetPage {
        if asked.explains { try Searcher.checkMayExplain(view) }
        var (reply, searcher) = (SearchCall.Reply(), Searcher(db: db))
        let search: Search = try call.parse(asked.target, in: view, by: searcher, into: &reply)
        db.audit?.note(patients: reply.chained)
        var page = try SearchsetPage(asked, types: reply.types, unknown: reply.unknown, view)
        var counted: PatientClues? = try call.evaluate(search, in: view, by: searcher, into: &reply)
        if !reply.doubts.isEmpty { db.audit?.note(patients: reply.chained) }
        try show(reply.matches, on: &page, view)
        page.plan = asked.explains ? view.plan.description : nil
        var here: PagePosition = start
        (here.revisions, here.now) = ([PartitionLayout.first: view.revision], Int(view.now))
        finish(&page, with: Gathered(whole: reply), at: here, offsetMax: db.limits.search.offsetMax)
        // Without a total, the plan tells whether the offset has skipped any matches.
        if call.namesCounted, page.total == nil, page.matches.isEmpty {
            counted = try searcher.countedPatients(search.count(), by: search)
        }
        if let counted { db.audit?.note(counted, isWrite: false) }
        return page
    }

    /// Puts the matches on the page, with the resources that they include.
    func show(_ matches: [Resource], on page: inout SearchsetPage, _ view: SearchView) throws {
        view.resultForm = asked.resultForm
        var including = Search(view, types: [])
        for item in includes { _ = try including.add(item.name, item.value) }
        try page.show(matches, including: including.included(for: matches), view)
    }

    /// Sets the page's total and links.
    ///
    /// - Parameters:
    ///   - here: the page's own position, with the revisions that were read.
    ///   - offsetMax: the largest offset of a link to the previous page.
    func finish(
        _ page: inout SearchsetPage, with found: Gathered<SearchCall.Reply>, at here: PagePosition,
        offsetMax: Int
    ) {
        page.doubts = found.reply.doubts
        let shown: Int = page.matches.count
        precondition(
            shown <= call.count, "a page has \(shown) matches for a _count of \(call.count)")
        let next: PagePosition? = here.advanced(by: found.reply.page.items.count, to: found.cursors)
        if call.count > 0, asked.paging.token == nil, asked.paging.offset == 0, next == nil {
            page.total = asked.total == "none" ? nil : shown
        } else {
            // An estimate must not be below what the client has seen.
            page.total =
                wantsCount
                ? max(shown == 0 ? 0 : here.skipped + shown, found.reply.total) : knownTotal
        }
        let ignored: Set<QueryItem> = page.ignored
        func token(_ position: PagePosition) -> String {
            position.token(of: Self.request(asked, ignoring: ignored, db), in: db)
        }
        page.next = next.map(token)
        if next != nil, let total = page.total {
            db.settings.caches.totals.remember(
                total, for: CountedTotals.Key(db.access, asked, ignoring: ignored, at: here))
        }
        if let previous = here.previous(count: call.count, offsetMax: offsetMax) {
            page.previous = (token(previous), min(call.count, here.offset ?? 0))
        }
    }
}

extension Database {
    /// The time for a new `SearchCall`. Partitions must agree on one, and a plain base takes that of its view.
    var searchTime: Int { hasWholeViews ? 0 : Int(wallClockMicroseconds()) }
}

extension QueryItem {
    fileprivate var isInclude: Bool {
        guard name.utf8.first == UInt8(ascii: "_") else { return false }
        let code: Substring = name.prefix { $0 != ":" }
        return code == "_include" || code == "_revinclude"
    }
}
