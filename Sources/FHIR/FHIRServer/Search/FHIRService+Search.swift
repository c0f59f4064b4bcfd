import AccessModel
import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// FHIR R4 "Search" on a type, a compartment or the system. All pages read the revision of the first.
    func search(_ scope: SearchScope, _ request: FHIRRequest) async throws(FHIRFailure)
        -> FHIRAnswer
    {
        let items = request.parameters
        try checkCount(of: items)
        let paging = try Paging(items, limits)
        // While the index is being built, the records' own terms answer the searches that they can.
        let others = items.filter { !Paging.names.contains($0.name) }
        var fallback: (type: String, ignored: IgnoredParameters)?
        if let type = scope.type, scope.compartment == nil, paging.count > 0,
            !isConfined(.search, type),
            (try? clauses(type, others.filter { SearchClause.implements($0.name, of: type) }))
                != nil,
            let ignored = try? IgnoredParameters(
                others.filter { !SearchClause.implements($0.name, of: type) }, request.prefer,
                type: type)
        {
            fallback = (type, ignored)
        }
        let isTermPage = paging.token.map(PageToken.isOfTermSearch)
        // Record terms miss the later words of a name, so they are the last resort for one.
        let needsWords = others.contains { SearchClause.needsWords($0.name, of: scope.type ?? "") }
        let prefersTerms =
            !settings.caches.isIndexReady && fallback?.ignored.warning == nil && !needsWords
            && !request.prefer.explains
        if !(isTermPage ?? prefersTerms) || fallback == nil {
            do {
                return try await searchset(path: scope.path, items, request) { view, items in
                    try parse(&items, scope, view)
                }
            } catch
                where error.status == 503 && fallback != nil && paging.token == nil
                && !settings.caches.isIndexReady
            {
                // A parameter that a SearchParameter defines must not be ignored as unknown.
                let type = scope.type ?? ""
                let hasCustom = try await withView { view in
                    try others.contains {
                        try view.parameter(
                            String($0.name.prefix { $0 != ":" && $0 != "." }), of: type)?.isCustom
                            == true
                    }
                }
                if hasCustom { throw error }
            }
        }
        guard let fallback else { preconditionFailure("a search was neither run nor refused") }
        var answer = try await termSearch(fallback.type, request)
        answer.warning = fallback.ignored.warning
        if let warning = answer.warning, var bundle = answer.body?.object {
            bundle["entry"] = .array((bundle["entry"]?.array ?? []) + [Self.outcomeEntry(warning)])
            answer.body = .object(bundle)
        }
        if needsWords { answer.warning = answer.warning ?? Self.nameStartsWarning }
        return answer
    }

    func checkCount(of items: [QueryItem]) throws(FHIRFailure) {
        guard items.count <= limits.queryItemsMax else {
            throw FHIRFailure(
                400, .tooCostly,
                "A search may have at most \(limits.queryItemsMax) parameters of all kinds")
        }
    }

    private static func outcomeEntry(
        _ warning: String, _ code: FHIRFailure.IssueCode = .notSupported
    )
        -> JSONValue
    {
        [
            "fullUrl": .string("urn:uuid:" + randomResourceID()),
            "resource": BundleEntry.outcome(warning: warning, code),
            "search": ["mode": "outcome"],
        ]
    }

    /// - Parameter items: the parameters to apply; afterwards, the unknown ones.
    private func parse(_ items: inout [QueryItem], _ scope: SearchScope, _ view: SearchView)
        throws -> Search
    {
        let types =
            try scope.type.map { [$0] } ?? access.searchableTypes(Self.takeTypes(from: &items))
        var search = Search(view, types: types)
        if let owner = scope.compartment {
            try search.restrict { try view.compartment(owner.type, id: owner.id, of: $0) }
        }
        items = try items.filter { item in
            // These values are the defaults.
            if item == QueryItem(name: "_contained", value: "false")
                || item == QueryItem(name: "_containedType", value: "container")
                // fhirpy's `count()` sends this with `_count=0`, which counts exactly.
                || item == QueryItem(name: "_totalMethod", value: "count")
            {
                return false
            }
            return try !search.add(item.name, item.value)
        }
        return search
    }

    /// Removes `_type` from the parameters; nil if there is none.
    static func takeTypes(from items: inout [QueryItem]) throws(FHIRFailure) -> [String]? {
        let values = items.filter { $0.name == "_type" }.flatMap {
            $0.value.split(separator: ",", omittingEmptySubsequences: false)
        }
        items.removeAll { $0.name == "_type" }
        if let unknown = values.first(where: { !ResourceType.exists($0) }) {
            throw FHIRFailure(400, .value, "_type: '\(unknown)' is not a resource type of FHIR R4")
        }
        return values.isEmpty ? nil : Set(values.map(String.init)).sorted()
    }

    /// A chain that selects a few patients, by name for example, asks about them even if nothing matches.
    private func noteChained(in view: SearchView) {
        guard let audit else { return }
        var clues = PatientClues()
        for ids in view.chainedPatients.values where ids.count <= limits.auditedCountPatientsMax {
            for id in ids { clues.add(patient: id) }
        }
        audit.note(clues, isWrite: false)
    }

    /// A count of a few patients' resources says something about those patients, however they were selected. A count over
    /// more is a statistic.
    private func noteCounted(_ count: Int, by search: Search, _ request: FHIRRequest) throws {
        guard audit?.admission.auditsReads == true, count <= limits.auditedCountMax,
            // A filter can name one patient and count the resources of another.
            PatientClues(request).ids.isEmpty
                || search.hasFilter
        else { return }
        var clues = PatientClues()
        try search.forEachMatch { resource in
            clues.add(resource.tree, key: resource.record.key)
            return clues.ids.count <= limits.auditedCountPatientsMax
        }
        if clues.ids.count <= limits.auditedCountPatientsMax { audit?.note(clues, isWrite: false) }
    }

    /// Takes the matches of a page. The warning tells of resources that are left out.
    typealias SearchAdditions =
        @Sendable (SearchView, [Resource]) throws -> (included: [Resource], warning: String?)

    /// One page of a search as a Bundle.
    ///
    /// - Parameters:
    ///   - path: below the base, for the links.
    ///   - shownTypes: matches of other types only lead to included resources; nil shows all.
    ///   - additions: replaces the search's own includes.
    ///   - parse: takes the parameters that select resources, and leaves those that it does not know.
    func searchset(
        path: String, _ items: [QueryItem], _ request: FHIRRequest, shownTypes: [String]? = nil,
        additions: SearchAdditions? = nil,
        parse: @escaping @Sendable (SearchView, inout [QueryItem]) throws -> Search
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let paging = try Paging(items, limits)
        let total = items.last { $0.name == "_total" }?.value
        guard [nil, "none", "estimate", "accurate"].contains(total) else {
            throw FHIRFailure(400, .value, "_total is none, estimate or accurate")
        }
        let formNames = Paging.names.union(ResultShape.names).union(["_total", "_offset"])
        let selecting = items.filter { !formNames.contains($0.name) }
        let fingerprint = CRC32C.checksum(Bytes(path.utf8))
        var start: PageToken.SnapshotPosition?
        if let token = paging.token {
            guard
                case .snapshot(let position) = try PageToken(token, fingerprint: fingerprint)
                    .position
            else { throw PageToken.failure }
            start = position
        }
        let level = records.status.clusterLevel
        return try await withView(base: request.base, at: start?.revision) { [start] view in
            if request.prefer.explains, ResourceType.all.contains(where: view.isConfined) {
                throw SearchError(
                    .forbidden,
                    "Prefer: explain needs permission to search all resources, because a plan counts hidden ones too"
                )
            }
            view.now = start?.now ?? view.now
            var unknown = selecting
            let search = try parse(view, &unknown)
            noteChained(in: view)
            let codes = unknown.isEmpty ? [] : try view.parameterCodes(of: search.types)
            let warning = try IgnoredParameters(unknown, request.prefer, codes: codes).warning
            let ignored = Set(unknown)
            let shape = try ResultShape(items, types: search.types)
            let query = CRC32C.checksum(
                Bytes(PercentCoding.encode(selecting.filter { !ignored.contains($0) }).utf8))
            guard start == nil || start?.query == query else { throw PageToken.failure }

            let isCountOnly = shape.isCountOnly || paging.count == 0
            let page =
                isCountOnly
                ? nil
                : try search.page(
                    from: start?.cursor ?? .offset(paging.offset), count: paging.count,
                    bytesMax: limits.pageBytesMax)
            let matches = (page?.matches ?? []).filter {
                shownTypes?.contains($0.key.type) != false
            }
            var count = start?.total
            if let page, start == nil, paging.offset == 0, page.next == nil {
                count = total == "none" ? nil : matches.count
            } else if count == nil, isCountOnly || total == "accurate" || total == "estimate" {
                let seen = matches.isEmpty ? 0 : paging.offset + matches.count
                count = max(seen, try search.count(of: shownTypes, estimating: total == "estimate"))
            }
            let here = PageToken.SnapshotPosition(
                revision: view.revision, now: view.now, query: query, total: count,
                cursor: .offset(0),
                offset: start == nil ? paging.offset : start?.offset)
            func token(_ position: PageToken.SnapshotPosition) -> String {
                PageToken(fingerprint: fingerprint, position: .snapshot(position)).text
            }
            let next = page.flatMap { here.next(after: $0, of: search, level: level) }.map(token)
            let previous = page.flatMap { _ in
                here.previous(count: paging.count, limits.search, level: level)
            }.map(token)

            let plan = request.prefer.explains ? view.plan.description : nil
            if let count, count > matches.count, start?.total == nil {
                try noteCounted(count, by: search, request)
            } else if plan != nil, count == nil, matches.isEmpty,
                audit?.admission.auditsReads == true
            {
                // The plan tells whether the offset skipped any matches.
                try noteCounted(search.count(), by: search, request)
            }
            let added = try additions?(view, page?.matches ?? [])

            var answer = FHIRAnswer(status: 200)
            var entries: [JSONValue] = []
            for (resources, mode) in [
                (matches, "match"), (added?.included ?? page?.included ?? [], "include"),
            ] {
                for resource in resources {
                    audit?.noteRead(resource)
                    answer.bytesRead += resource.record.value.count
                    entries.append([
                        "fullUrl": .string(
                            "\(request.base)/\(resource.key.type)/\(resource.key.id)"),
                        "resource": shape.apply(
                            to: resource.rendered, isIncluded: mode == "include"),
                        "search": ["mode": .string(mode)],
                    ])
                }
            }
            if let warning { entries.append(Self.outcomeEntry(warning)) }
            if let gap = added?.warning { entries.append(Self.outcomeEntry(gap, .incomplete)) }
            var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
            if let count { bundle["total"] = .number(String(count)) }
            let used = items.filter {
                !["_count", "_page", "_offset"].contains($0.name) && !ignored.contains($0)
            }
            bundle["link"] = paging.links(
                request.base + path, used, next: next,
                previous: previous.map { ($0, min(paging.count, here.offset ?? 0)) })
            if !entries.isEmpty { bundle["entry"] = .array(entries) }
            answer.body = .object(bundle)
            answer.warning = warning
            answer.headers["X-Search-Plan"] = plan
            return answer
        }
    }
}
