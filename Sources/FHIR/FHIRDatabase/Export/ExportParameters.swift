import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON

/// The parameters of `$export` (Bulk Data Access 2.0, "Query Parameters"), checked as far as that is
/// possible without the store.
package struct ExportParameters: Sendable {
    package static let names: Set = [
        "_outputFormat", "_since", "_type", "_typeFilter", "_elements", "patient",
    ]
    package static let mediaType = "application/fhir+ndjson"
    private static let filtersMax = 100
    private static let elementsMax = 1_000

    /// In alphabetical order.
    package let types: [String]
    /// Microseconds since 1970.
    package private(set) var since: Int64?
    /// By type. A resource must match one of its type's queries, if there are any.
    private(set) var filters: [String: [[QueryItem]]] = [:]
    package private(set) var patients: Set<String>?
    private var elements: [(type: String?, name: String)] = []

    /// - Parameter isSystemLevel: false for the levels of Patient and Group.
    init(_ items: [QueryItem], isSystemLevel: Bool, zone: LocalZone) throws(FHIRFailure) {
        var rest = items
        let listed = try Searcher.takeTypes(from: &rest)
        let allowed = ResourceType.all.filter { isSystemLevel || RecordTypes.all.contains($0) }
        if let outside = listed?.first(where: { !allowed.contains($0) }) {
            throw FHIRFailure(
                .invalidRequest, .notSupported,
                "_type: \(outside) is not part of a patient's record. Export it at the system level"
            )
        }
        types = listed ?? allowed
        for item in rest {
            // A plus sign that was not escaped has become a space.
            let restored = item.value.replacing(" ", with: "+")
            switch item.name {
            case "_outputFormat":
                guard [Self.mediaType, "application/ndjson", "ndjson"].contains(restored) else {
                    throw FHIRFailure(
                        .invalidRequest, .notSupported,
                        "_outputFormat: only \(Self.mediaType) is supported")
                }
            case "_since":
                guard since == nil, let time = DateInterval(restored, form: .search, zone: zone)
                else {
                    throw FHIRFailure(
                        .invalidRequest, .value,
                        "_since takes one instant, such as 2024-03-01T09:30:00Z")
                }
                since = time.lower
            case "_typeFilter": try addFilters(item.value)
            case "_elements": try addElements(item.value)
            case "patient" where !isSystemLevel: try addPatient(item.value)
            default:
                throw FHIRFailure(
                    .invalidRequest, .notSupported,
                    "Parameter '\(item.name)' is not supported for $export at this level")
            }
        }
    }

    /// The resource with the elements that are exported.
    func subset(_ whole: JSONValue, of type: String) -> JSONValue {
        guard !elements.isEmpty else { return whole }
        return Schema.r4.subset(
            whole, .elements(elements.filter { $0.type == nil || $0.type == type }.map(\.name)))
    }

    /// A resource of the type passes `_typeFilter` if it matches one of these.
    ///
    /// - Parameter skipsUnknown: a query with an unknown parameter matches nothing.
    func searches(of type: String, in view: SearchView, skipsUnknown: Bool = false) throws
        -> [Search]
    {
        try (filters[type] ?? [[]]).compactMap { query -> Search? in
            var search = Search(view, types: [type])
            for item in query where try !search.addFilter(item.name, item.value) {
                if skipsUnknown { return nil }
                throw FHIRFailure(
                    .invalidRequest, .notSupported,
                    "_typeFilter: '\(item.name)' is not a search parameter of \(type)")
            }
            return search
        }
    }

    private mutating func addFilters(_ value: String) throws(FHIRFailure) {
        // A comma separates two queries only before `Type?`. Elsewhere it belongs to a search value.
        var queries: [String] = []
        for part in value.split(separator: ",", omittingEmptySubsequences: false) {
            if queries.isEmpty
                || part.contains("?") && ResourceType.exists(part.prefix { $0 != "?" })
            {
                queries.append(String(part))
            } else {
                queries[queries.count - 1] += ",\(part)"
            }
        }
        for query in queries {
            let type = String(query.prefix { $0 != "?" })
            let items = try RequestTarget.items(query.dropFirst(type.count + 1))
            guard ResourceType.exists(type), !items.isEmpty else {
                throw FHIRFailure(
                    .invalidRequest, .value,
                    "_typeFilter takes queries such as Observation?status=final")
            }
            guard types.contains(type) else {
                throw FHIRFailure(
                    .invalidRequest, .value, "_typeFilter: \(type) is not an exported type")
            }
            filters[type, default: []].append(items)
            guard filters.values.reduce(0, { $0 + $1.count }) <= Self.filtersMax else {
                throw FHIRFailure(
                    .invalidRequest, .tooCostly,
                    "_typeFilter takes at most \(Self.filtersMax) queries")
            }
        }
    }

    private mutating func addElements(_ value: String) throws(FHIRFailure) {
        for part in value.split(separator: ",", omittingEmptySubsequences: false) {
            let path = part.filter { $0 != " " }.split(separator: ".", maxSplits: 1).map(
                String.init)
            let type = path.count == 2 ? path[0] : nil
            let name = path.last ?? ""
            let isKnown = types.contains {
                (type == nil || type == $0) && Schema.r4.unknownElements([name], of: $0).isEmpty
            }
            guard isKnown else {
                throw FHIRFailure(
                    .invalidRequest, .value,
                    "_elements: '\(part)' is not a top-level element of an exported type")
            }
            elements.append((type, name))
            guard elements.count <= Self.elementsMax else {
                throw FHIRFailure(
                    .invalidRequest, .tooCostly, "_elements takes at most \(Self.elementsMax) names"
                )
            }
        }
    }

    private mutating func addPatient(_ reference: String) throws(FHIRFailure) {
        guard let key = ResourceKey(Array(reference.utf8)), key.type == "Patient" else {
            throw FHIRFailure(
                .invalidRequest, .value, "patient takes a reference such as Patient/123")
        }
        if patients == nil { patients = [] }
        patients?.insert(key.id)
    }
}
