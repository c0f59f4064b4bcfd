import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    /// FHIR R4 "Search" on a type, a compartment or the system.
    func search(_ scope: SearchScope, _ request: FHIRRequest) async throws(FHIRFailure)
        -> FHIRAnswer
    {
        try await searchset(.resources(scope), request.parameters, request)
    }

    /// One page, as a Bundle.
    func searchset(_ target: SearchTarget, _ items: [QueryItem], _ request: FHIRRequest)
        async throws(FHIRFailure) -> FHIRAnswer
    {
        var asked = try SearchsetRequest(target, items, base: request.base, limits)
        (asked.isStrict, asked.explains) = (request.prefer.isStrict, request.prefer.explains)
        asked.namesPatient = { !PatientClues(request).ids.isEmpty }
        let isText: Bool =
            request.takesStoredText && !items.contains { ResultShape.names.contains($0.name) }
        if isText { asked.resultForm = .index }
        asked.isBrief = FHIRContext.isOnLoop
        let page: SearchsetPage = try await db.search(asked)
        return await EventLoopExecutor.leave(toParse: page.matches.lazy.map { $0.record }) {
            page.answer(asText: isText)
        }
    }

    static func outcomeEntry(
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

}

extension SearchsetPage {
    /// - Parameter asText: sets `text` in place of `body`. The page must show whole resources.
    fileprivate func answer(asText: Bool) -> FHIRAnswer {
        var answer = FHIRAnswer(status: 200)
        var entries: [JSONValue] = []
        for (resources, mode) in [(matches, "match"), (added.included, "include")] {
            for resource in resources {
                answer.count(resource)
                let content: JSONValue
                if asText, let text = StoredText.rendered(resource) {
                    // The writer copies a number's lexeme unchanged, and only the writer gets this tree.
                    content = .number(String(decoding: text, as: UTF8.self))
                } else {
                    content = shape.apply(to: resource.rendered, isIncluded: mode == "include")
                }
                entries.append([
                    "fullUrl": .string(
                        "\(asked.base)/\(resource.key.type)/\(resource.key.id)"),
                    "resource": content,
                    "search": ["mode": .string(mode)],
                ])
            }
        }
        if let warning { entries.append(FHIRService.outcomeEntry(warning)) }
        if let gap = added.warning { entries.append(FHIRService.outcomeEntry(gap, .incomplete)) }
        entries += (notices + marks.map(\.notice)).map { FHIRService.outcomeEntry($0, .incomplete) }
        if let first = doubts.first,
            var entry = FHIRService.outcomeEntry(first, .incomplete).object,
            var outcome = entry["resource"]?.object
        {
            // A client may show only one OperationOutcome.
            outcome["issue"] = .array(
                doubts.map {
                    ["severity": "warning", "code": "incomplete", "diagnostics": .string($0)]
                })
            entry["resource"] = .object(outcome)
            entries.append(.object(entry))
        }
        var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
        if let total { bundle["total"] = .number(String(total)) }
        let used = asked.items.filter {
            !["_count", "_page", "_offset"].contains($0.name) && !ignored.contains($0)
        }
        bundle["link"] = asked.paging.links(
            asked.base + asked.path, used, next: next, previous: previous)
        if next != nil, PercentCoding.encode(used).utf8.count > RequestHead.bytesMax * 3 / 4 {
            entries.append(
                FHIRService.outcomeEntry(
                    "The next link may be too long for a URL. Send its query as a form, with POST to _search",
                    .tooLong))
        }
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        if asText {
            answer.text = JSONValue.object(bundle).serialized()
        } else {
            answer.body = .object(bundle)
        }
        let doubt: String? =
            doubts.isEmpty ? nil : "The result has a notice of codes that cannot be judged"
        answer.warning = notices.first ?? warning ?? caveat ?? doubt
        answer.headers["X-Search-Plan"] = plan
        return answer
    }

}

extension Paging {
    /// `Bundle.link`: what was answered, and where it goes on.
    func links(
        _ url: String, _ used: [QueryItem], next: String?,
        previous: (token: String, count: Int)? = nil
    )
        -> JSONValue
    {
        func link(_ relation: String, _ place: QueryItem?, size: Int? = nil) -> JSONValue {
            let items: [QueryItem?] = [
                QueryItem(name: "_count", value: String(size ?? count)), place,
            ]
            let query = PercentCoding.encode(used + items.compactMap(\.self))
            return ["relation": .string(relation), "url": .string("\(url)?\(query)")]
        }
        func page(_ token: String) -> QueryItem { QueryItem(name: "_page", value: token) }
        let own = offset > 0 ? QueryItem(name: "_offset", value: String(offset)) : token.map(page)
        var links = [link("self", own)]
        if let next { links.append(link("next", page(next))) }
        if next != nil || own != nil { links.append(link("first", nil)) }
        if let previous {
            links.append(link("previous", page(previous.token), size: previous.count))
        }
        return .array(links)
    }

}
