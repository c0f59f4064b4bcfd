import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A request for one page of a search, or of an operation that returns a searchset.
struct SearchsetRequest: Sendable {
    /// Takes the matches of a page. The warning tells of resources that are left out.
    typealias Additions =
        @Sendable (SearchView, [Resource]) throws -> (included: [Resource], warning: String?)

    private static let formNames = Paging.names.union(ResultShape.names).union([
        "_total", "_offset",
    ])

    /// Below the base.
    var path: String
    var items: [QueryItem]
    var request: FHIRRequest
    var paging: Paging
    /// Matches of other types only lead to included resources; nil shows all.
    var shownTypes: [String]?
    /// Replaces the search's own includes.
    var additions: Additions?

    var total: String? { items.last { $0.name == "_total" }?.value }
    /// The parameters that select resources.
    var selecting: [QueryItem] { items.filter { !Self.formNames.contains($0.name) } }
    var fingerprint: UInt32 { CRC32C.checksum(Bytes(path.utf8)) }
}

/// The contents of a searchset Bundle.
struct SearchsetPage: Sendable {
    let ignored: Set<QueryItem>
    let shape: ResultShape
    private(set) var matches: [Resource] = []
    var total: Int?
    var next: String?
    var previous: (token: String, count: Int)?
    var plan: String?
    private let asked: SearchsetRequest
    private let warning: String?
    private var added: (included: [Resource], warning: String?) = ([], nil)

    /// - Parameter unknown: the parameters that none of the searched types has.
    init(_ asked: SearchsetRequest, types: [String], unknown: [QueryItem], _ view: SearchView)
        throws
    {
        self.asked = asked
        let codes = unknown.isEmpty ? [] : try view.parameterCodes(of: types)
        warning = try IgnoredParameters(unknown, asked.request.prefer, codes: codes).warning
        ignored = Set(unknown)
        shape = try ResultShape(asked.items, types: types)
    }

    mutating func show(_ found: [Resource], including included: [Resource], _ view: SearchView)
        throws
    {
        matches = found.filter { asked.shownTypes?.contains($0.key.type) != false }
        added = try asked.additions?(view, found) ?? (included, nil)
    }

    func answer(_ audit: RequestAudit?) -> FHIRAnswer {
        var answer = FHIRAnswer(status: 200)
        var entries: [JSONValue] = []
        for (resources, mode) in [(matches, "match"), (added.included, "include")] {
            for resource in resources {
                audit?.noteRead(resource)
                answer.bytesRead += resource.record.value.count
                entries.append([
                    "fullUrl": .string(
                        "\(asked.request.base)/\(resource.key.type)/\(resource.key.id)"),
                    "resource": shape.apply(to: resource.rendered, isIncluded: mode == "include"),
                    "search": ["mode": .string(mode)],
                ])
            }
        }
        if let warning { entries.append(FHIRService.outcomeEntry(warning)) }
        if let gap = added.warning { entries.append(FHIRService.outcomeEntry(gap, .incomplete)) }
        var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
        if let total { bundle["total"] = .number(String(total)) }
        let used = asked.items.filter {
            !["_count", "_page", "_offset"].contains($0.name) && !ignored.contains($0)
        }
        bundle["link"] = asked.paging.links(
            asked.request.base + asked.path, used, next: next, previous: previous)
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        (answer.body, answer.warning) = (.object(bundle), warning)
        answer.headers["X-Search-Plan"] = plan
        return answer
    }
}
