import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import Threading

extension FHIRService {
    /// `searchset` in a partitioned base.
    func partitionedPage(_ asked: SearchsetRequest) async throws(FHIRFailure) -> SearchsetPage {
        let (base, request, paging) = (try partitioned, asked.request, asked.paging)
        let includes = asked.selecting.filter {
            ["_include", "_revinclude"].contains($0.name.prefix { $0 != ":" })
        }
        let isWithinOne = isWithinOneRecord(request.route)
        func identity(_ items: [QueryItem]) -> String {
            "\(base.incarnation)\(isWithinOne ? "*" : "") \(asked.path)?\(PercentCoding.encode(items))"
        }
        var (token, service) = (
            PartitionedPageToken(offset: paging.offset, now: Int(wallClockMicroseconds())), self
        )
        if let text = paging.token {
            token = try .open(text, for: identity(asked.selecting), base.layout)
            service.snapshot = PartitionSnapshot(revisions: token.revisions, isPast: true)
        }
        let isCountOnly = try ResultShape(asked.items, types: []).isCountOnly || paging.count == 0
        if isCountOnly { (token.cursors, token.offset) = ([:], 0) }
        let skipped = token.cursors.isEmpty ? token.offset : 0
        guard skipped <= limits.partitionedOffsetMax else {
            throw FHIRFailure(
                400, .tooCostly,
                "_offset may be at most \(limits.partitionedOffsetMax) in a partitioned base. Follow the next links instead"
            )
        }
        if request.prefer.explains { try await withView { try Self.checkMayExplain($0) } }

        var call = SearchCall(
            path: asked.path, base: request.base,
            items: asked.selecting.filter { !includes.contains($0) }, now: token.now,
            countedTypes: asked.shownTypes)
        var lead = leadPartition(request.route, call.items)
        if isWithinOne {
            (call.mode, lead) = (.all, lead ?? PartitionLayout.first)
        }
        call.namesCounted = auditsCounts(of: asked)
        var total: Int?
        if paging.token != nil {
            total = settings.caches.totals.total(
                for: .init(access, asked, revisions: token.revisions, now: token.now))
        }
        let wantsTotal =
            total == nil && (isCountOnly || ["accurate", "estimate"].contains(asked.total))
        // The plan tells whether an offset has skipped any matches.
        if wantsTotal || call.namesCounted && request.prefer.explains && skipped > 0 {
            call.total = asked.total == "estimate" ? .estimate : .accurate
        }
        if wantsTotal, !token.cursors.isEmpty {
            // The page leaves out the partitions that have no more results.
            let counts = try await PartitionedSearch(
                call, on: service, lead: lead,
                into: MergedPage(skipping: 0, count: 0, bytesMax: limits.pageBytesMax)
            ).replies.values
            noteSelected(by: Array(counts))
            total = counts.reduce(0) { $0 + $1.total }
            call.total = .none
        }
        let search = try await PartitionedSearch(
            call, on: service, lead: lead, cursors: token.cursors,
            into: MergedPage(
                skipping: skipped, count: isCountOnly ? 0 : paging.count,
                bytesMax: limits.pageBytesMax))
        let (found, cursors, replies) = (
            search.matches, search.merged.cursors, Array(search.replies.values)
        )
        noteSelected(by: replies)
        guard search.merged.toSkip == 0 || cursors.isEmpty else {
            throw FHIRFailure(
                400, .tooCostly,
                "_offset is beyond the resources that one request may examine. Follow the next links instead"
            )
        }

        var page = try await search.service.withView(base: request.base) { view in
            var page = try SearchsetPage(
                asked, types: replies[0].types, unknown: replies[0].unknown, view)
            var including = Search(view, types: [])
            for item in includes { _ = try including.add(item.name, item.value) }
            try page.show(found, including: including.included(for: found), view)
            return page
        }
        if !isCountOnly, paging.token == nil, skipped == 0, cursors.isEmpty {
            total = asked.total == "none" ? nil : page.matches.count
        } else if wantsTotal, total == nil {
            total = max(
                found.isEmpty ? 0 : skipped + page.matches.count,
                replies.reduce(0) { $0 + $1.total })
        }
        (page.total, token.revisions) = (total, search.service.snapshot.revisions)
        if let total, !cursors.isEmpty {
            settings.caches.totals.remember(
                total,
                for: .init(
                    access, asked, ignoring: page.ignored, revisions: token.revisions,
                    now: token.now))
        }
        func link(_ cursors: [Int: Search.Cursor], offset: Int) -> String {
            var linked = token
            (linked.cursors, linked.offset) = (cursors, offset)
            return linked.text(
                for: identity(asked.selecting.filter { !replies[0].unknown.contains($0) }))
        }
        if !cursors.isEmpty { page.next = link(cursors, offset: token.offset + found.count) }
        if token.offset > 0, token.offset - paging.count <= limits.partitionedOffsetMax {
            page.previous = (
                link([:], offset: max(0, token.offset - paging.count)),
                min(paging.count, token.offset)
            )
        }
        if request.prefer.explains, let first = search.replies.min(by: { $0.key < $1.key }) {
            page.plan = "\(first.value.plan), partitions=\(token.revisions.count)"
        }
        return page
    }

    /// Whether one partition finds all matches by itself, because they depend on each other.
    private func isWithinOneRecord(_ route: FHIRRoute) -> Bool {
        switch route {
        case .operation("lastn", _, _, _), .operation("everything", "Patient", _?, _): true
        default:
            access.grant.patient != nil && access.grant.scopes.allSatisfy { $0.context == .patient }
        }
    }

    private func noteSelected(by replies: [SearchCall.Reply]) {
        guard let audit else { return }
        let counted = Set(replies.flatMap { $0.counted ?? [] })
        let isFew: Bool =
            counted.count <= limits.auditedCountPatientsMax
            && replies.allSatisfy { $0.counted != nil }
        audit.note(patients: replies.flatMap(\.chained) + (isFew ? Array(counted) : []))
    }

    /// `matches` in a partitioned base.
    func partitionedMatches(
        _ type: String, _ items: [QueryItem], identity: Set<QueryItem>, base: String
    ) async throws(FHIRFailure) -> Matches {
        let lead = leadPartition(.type(type), items)
        let call = SearchCall(
            path: type, base: base, items: items, now: Int(wallClockMicroseconds()),
            mode: .condition)
        let search = try await PartitionedSearch(
            call, on: self, lead: lead, into: MergedPage(skipping: 0, count: 2, bytesMax: 1 << 30))
        let record = try Self.onlyMatch(
            search.matches, isComplete: search.merged.cursors.isEmpty, type)
        var stillAll = WriteGuard(since: .none, criteria: identity)
        for (partition, reply) in search.replies {
            stillAll.byPartition[partition] = WriteGuard(
                items, of: type, identity, since: reply.snapshot.revisions[partition] ?? .none,
                derived: reply.guards)
        }
        if record == nil {
            // Neither the order of the criteria nor the caller may decide where the exclusion is kept.
            let sorted = items.sorted { ($0.name, $0.value) < ($1.name, $1.value) }
            let anyone = anonymous
            stillAll.exclusion = Exclusion(
                names: [Bytes("\(type)?\(PercentCoding.encode(sorted))".utf8)],
                keptIn: anyone.leadPartition(.type(type), sorted)
            ) { () throws(FHIRFailure) in
                try await partitionedMatches(type, items, identity: identity, base: base).record
                    == nil
            }
        }
        return Matches(record: record, stillAll: stillAll)
    }
}
