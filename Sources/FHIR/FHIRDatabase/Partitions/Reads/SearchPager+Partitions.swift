import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import Primitives
import RecordModel

/// What a search needs beyond one view: a moment for its first page, the partitions to ask, and plans for its joins.
extension SearchPager {
    /// `searched` are the partitions that may have matches.
    typealias FoundPage = (page: SearchsetPage, searched: [Int])

    static func firstMergedPage(_ asked: SearchsetRequest, _ probe: WithheldProbe?, in db: Database)
        async throws(FHIRFailure) -> SearchsetPage
    {
        // Clients see milliseconds, so `gt` skips the rest of the last one that they have seen.
        let skipsTies = asked.items.flatMap(\.comparisons).contains {
            $0.name == "_lastUpdated" && ["gt", "sa"].contains($0.value.prefix(2))
        }
        let needsAll: Bool =
            !db.isWithinOneRecord(asked.target)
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
            var (found, read) = try await SearchPager(asked, in: db).mergedPage(at: $0)
            guard let probe else { return (found, read) }
            // In another state, a resource could be missing from the page without the notice.
            let probed = try? await SearchPager(probe.request, in: probe.searcher.db).mergedPage(
                at: read)
            found.page.notices += WithheldProbe.notices(probed?.value.page)
            read = probed?.read ?? read
            return (found, read)
        }.value.page
    }

    /// Merges the matches of the partitions, and then finds the included resources.
    func mergedPage(at snapshot: PartitionSnapshot) async throws(FHIRFailure) -> (
        value: FoundPage, read: PartitionSnapshot
    ) {
        let found: Gathered<SearchCall.Reply> = try await matches(at: snapshot)
        var (page, read) = try await ViewRunner(db, at: found.snapshot).run(
            ViewOptions(base: asked.base)
        ) { [reply = found.reply] view in
            view.now = Int64(start.now)
            var page = try SearchsetPage(asked, types: reply.types, unknown: reply.unknown, view)
            try show(reply.matches, on: &page, view)
            return page
        }
        page.noteHolds(found.reply.hasWithheld)
        page.noteDamage(found.reply.hasPassedDamage)
        page.metHolds = page.metHolds || found.reply.metHolds
        let lag: Int = try found.cursors.isEmpty ? 0 : db.partitioned.clockLag()
        let later: PartitionSnapshot =
            read.moments == nil || read.isPast
            ? found.snapshot : read.forLaterPages(start: start.now + lag)
        var here: PagePosition = start
        (here.revisions, here.moments) = (later.revisions, later.moments)
        finish(&page, with: found, at: here, offsetMax: db.limits.partitionedOffsetMax)
        if asked.explains {
            page.plan = "\(found.reply.plan), partitions=\(found.snapshot.revisions.count)"
        }
        let searched: [Int] = found.snapshot.contentReadings.keys.filter {
            call.mode == .all || found.partitions.contains($0)
        }
        return ((page, searched), read)
    }

    private func matches(at snapshot: PartitionSnapshot) async throws(FHIRFailure) -> Gathered<
        SearchCall.Reply
    > {
        guard start.skipped <= db.limits.partitionedOffsetMax else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "_offset may be at most \(db.limits.partitionedOffsetMax) in a partitioned base. Follow the next links instead"
            )
        }
        if asked.explains { try await db.withView { try Searcher.checkMayExplain($0) } }
        var (call, hasWithheld): (SearchCall, Bool) = (call, false)
        let lead: Int? =
            db.leadPartition(asked.target, call.items)
            ?? (call.mode == .all ? PartitionLayout.first : nil)
        if lead == nil, snapshot.moments != nil {
            hasWithheld = try await call.planJoins(on: db, at: snapshot)
        }
        // The plan tells whether an offset has skipped any matches.
        if call.namesCounted, call.total == .none, start.skipped > 0 { call.total = .accurate }
        var total: Int?
        if wantsCount, !start.cursors.isEmpty {
            // The page leaves out the partitions that have no more results.
            var counting: SearchCall = call
            (counting.count, call.total) = (0, .none)
            let counts: SearchCall.Reply = try await db.gather(counting, at: snapshot, lead: lead)
                .reply
            noteSelected(by: counts)
            total = counts.total
        }
        var found = try await db.gather(call, from: start, at: snapshot, lead: lead)
        noteSelected(by: found.reply)
        guard found.toSkip == 0 || found.cursors.isEmpty else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "_offset is beyond the resources that one request may examine. Follow the next links instead"
            )
        }
        found.reply.total = total ?? found.reply.total
        found.reply.hasWithheld = found.reply.hasWithheld || hasWithheld
        return found
    }

    private func noteSelected(by reply: SearchCall.Reply) {
        let counted = Set(reply.counted ?? [])
        let isFew: Bool = counted.count <= db.limits.auditedCountPatientsMax
        db.audit?.note(patients: reply.chained + (isFew ? Array(counted) : []))
    }
}

extension Database {
    /// Whether one of several partitions finds all matches by itself, because they depend on each other.
    func isWithinOneRecord(_ target: SearchTarget) -> Bool {
        guard !hasWholeViews else { return false }
        switch target {
        case .lastN, .everything("Patient", _?): return true
        default:
            return access.grant.patient != nil
                && access.grant.scopes.allSatisfy { $0.context == .patient }
        }
    }

    /// The partition that most likely has the matches. A wrong guess costs time, and changes no result.
    func leadPartition(_ target: SearchTarget, _ items: [QueryItem]) -> Int? {
        if hasWholeViews || PartitionLayout.isInFirst(target.typeName ?? "") {
            return PartitionLayout.first
        }
        var name: String? = access.grant.patient ?? target.owner
        for item in items where name == nil {
            let value = item.value.prefix { $0 != "," }
            if value.hasPrefix(NHSNumber.system + "|") || value.hasPrefix("Patient/")
                || ["_id", "patient", "subject", "patient:Patient", "subject:Patient"].contains(
                    item.name)
            {
                name = value.split { $0 == "/" || $0 == "|" }.last.map(String.init)
            }
        }
        return name.map(layout.home(of:))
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
