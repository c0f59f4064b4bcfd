import FHIRSchema
import JSON

/// The parameters of an answer's form, those that search and history share.
package struct Paging: Sendable {
    package static let names: Set<String> = ["_count", "_page", "_format", "_pretty"]

    package var count: Int
    package var token: String?
    /// `_offset`, which only searches take.
    package var offset = 0

    package init(_ items: [QueryItem], _ limits: FHIRLimits) throws(FHIRFailure) {
        count = limits.pageEntriesDefault
        if let text = items.last(where: { $0.name == "_count" })?.value {
            guard let wanted = Int(text), wanted >= 0 else {
                throw FHIRFailure(
                    .invalidRequest, .value, "_count must be a whole number, 0 or more")
            }
            count = min(wanted, limits.pageEntriesMax)
        }
        token = items.last { $0.name == "_page" }?.value
        if let text = items.last(where: { $0.name == "_offset" })?.value {
            guard let skipped = Int(text), skipped >= 0 else {
                throw FHIRFailure(
                    .invalidRequest, .value, "_offset must be a whole number, 0 or more")
            }
            guard token == nil || skipped == 0 else {
                throw FHIRFailure(.invalidRequest, .value, "_offset and _page cannot be combined")
            }
            offset = skipped
        }
    }

}

/// `_summary` and `_elements`.
package struct ResultShape: Sendable {
    package static let names: Set = ["_summary", "_elements"]

    private var subset: Subset?
    package private(set) var isCountOnly = false

    /// - Parameter types: an element must exist in one of them.
    package init(_ items: [QueryItem], types: [String]) throws(FHIRFailure) {
        switch items.last(where: { $0.name == "_summary" })?.value {
        case nil, "false": break
        case "true": subset = .summary
        case "text": subset = .text
        case "data": subset = .data
        case "count": isCountOnly = true
        default:
            throw FHIRFailure(
                .invalidRequest, .value, "_summary must be true, text, data, count or false")
        }
        let elements = items.filter { $0.name == "_elements" }
            .flatMap { $0.value.split(separator: ",").map { $0.filter { $0 != " " } } }
        guard items.contains(where: { $0.name == "_elements" }) else { return }
        guard subset == nil else {
            throw FHIRFailure(.invalidRequest, .value, "_summary and _elements cannot be combined")
        }
        // Every resource has its type, and fhirpy asks for it.
        let names = elements.filter { $0 != "resourceType" }
        if let unknown = types.reduce(names, { Schema.r4.unknownElements($0, of: $1) }).first,
            !types.isEmpty
        {
            throw FHIRFailure(
                .invalidRequest, .value,
                "_elements: '\(unknown)' is not a top-level element of the resource")
        }
        subset = .elements(names)
    }

    /// - Parameter isIncluded: `_elements` does not apply to included resources.
    package func apply(to resource: JSONValue, isIncluded: Bool = false) -> JSONValue {
        if isIncluded, case .elements = subset { return resource }
        return subset.map { Schema.r4.subset(resource, $0) } ?? resource
    }
}
