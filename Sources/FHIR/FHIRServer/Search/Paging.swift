import FHIRSchema
import JSON

/// The parameters of an answer's form, those that search and history share.
struct Paging: Sendable {
    static let names: Set<String> = ["_count", "_page", "_format", "_pretty"]

    var count: Int
    var token: String?

    init(_ items: [QueryItem], _ limits: FHIRLimits) throws(FHIRFailure) {
        count = limits.pageEntriesDefault
        if let text = items.last(where: { $0.name == "_count" })?.value {
            guard let wanted = Int(text), wanted >= 0 else {
                throw FHIRFailure(400, .value, "_count is a whole number, 0 or more")
            }
            count = min(wanted, limits.pageEntriesMax)
        }
        token = items.last { $0.name == "_page" }?.value
    }

    /// `Bundle.link`: what was answered, and where it goes on.
    func links(_ url: String, _ used: [QueryItem], next: String?) -> JSONValue {
        let items = used + [QueryItem(name: "_count", value: String(count))]
        let ownPage = token.map { [QueryItem(name: "_page", value: $0)] } ?? []
        var links: [JSONValue] = [
            [
                "relation": "self",
                "url": .string("\(url)?\(PercentCoding.encode(items + ownPage))"),
            ]
        ]
        if let next {
            let query = PercentCoding.encode(items + [QueryItem(name: "_page", value: next)])
            links.append(["relation": "next", "url": .string("\(url)?\(query)")])
        }
        return .array(links)
    }
}

/// `_summary` and `_elements`.
struct ResultShape: Sendable {
    static let names: Set = ["_summary", "_elements"]

    private var subset: Subset?
    private(set) var isCountOnly = false

    /// - Parameter types: an element must exist in one of them.
    init(_ items: [QueryItem], types: [String]) throws(FHIRFailure) {
        switch items.last(where: { $0.name == "_summary" })?.value {
        case nil, "false": break
        case "true": subset = .summary
        case "text": subset = .text
        case "data": subset = .data
        case "count": isCountOnly = true
        default: throw FHIRFailure(400, .value, "_summary is true, text, data, count or false")
        }
        let elements = items.filter { $0.name == "_elements" }
            .flatMap { $0.value.split(separator: ",").map { $0.filter { $0 != " " } } }
        guard items.contains(where: { $0.name == "_elements" }) else { return }
        guard subset == nil else {
            throw FHIRFailure(400, .value, "_summary and _elements cannot be combined")
        }
        // Every resource has its type, and fhirpy asks for it.
        let names = elements.filter { $0 != "resourceType" }
        if let unknown = types.reduce(names, { Schema.r4.unknownElements($0, of: $1) }).first,
            !types.isEmpty
        {
            throw FHIRFailure(
                400, .value, "_elements: '\(unknown)' is not a top-level element of the resource")
        }
        subset = .elements(names)
    }

    /// - Parameter isIncluded: `_elements` does not apply to included resources.
    func apply(to resource: JSONValue, isIncluded: Bool = false) -> JSONValue {
        if isIncluded, case .elements = subset { return resource }
        return subset.map { Schema.r4.subset(resource, $0) } ?? resource
    }
}
