import FHIRCore
import FHIRSchema
import JSON
import Primitives
import RecordModel

/// A set of R4's parameters that have no index terms (docs/fhir.md, "Unindexed parameters").
package struct UnindexedParameters: Equatable, Sendable {
    private static let extensionURL = "urn:spine:unindexed"

    /// As `Patient.address`.
    package let names: Set<String>
    private let ids: Set<Bytes>

    init(_ names: Set<String> = []) {
        self.names = names
        ids = Set(
            names.compactMap { name -> Bytes? in
                let parts = name.split(separator: ".").map(String.init)
                return parts.count == 2 ? Parameter.standard(parts[1], of: parts[0])?.id : nil
            })
    }

    /// Those that SearchParameters switch off. One that could not be written through the FHIR API has no effect.
    package init(definedBy resources: [JSONObject]) {
        self.init(Set(resources.flatMap { (try? Self.names(in: .object($0))) ?? [] }))
    }

    package var types: Set<String> { Set(names.map { String($0.prefix { $0 != "." }) }) }

    package func contains(_ parameter: Parameter) -> Bool { ids.contains(parameter.id) }

    func contains(_ range: TermRange) -> Bool {
        !ids.isEmpty && ids.contains(Bytes(range.lower.prefix(2)))
    }

    /// The guard without its clauses on these parameters, which no new resource would meet.
    package func removed(from given: DerivedGuard) -> DerivedGuard {
        var widened = given
        widened.clauses.removeAll { ranges in ranges.contains { contains($0) } }
        return widened
    }

    /// - Returns: nil if the SearchParameter is not active, or lacks the extension.
    static func names(in resource: JSONValue) throws(SearchError) -> [String]? {
        let flags = (resource["extension"]?.array ?? []).filter {
            $0["url"]?.string == extensionURL
        }
        guard resource["status"]?.string == "active", !flags.isEmpty else { return nil }
        let types: [String] = resource["base"]?.array?.compactMap(\.string) ?? []
        guard flags.count == 1, case .bool(let isOff)? = flags[0]["valueBoolean"],
            let code = resource["code"]?.string, !types.isEmpty
        else {
            throw SearchError(
                .invalid, "the extension \(extensionURL) needs one valueBoolean, a code and a base")
        }
        for type in types {
            guard ResourceType.exists(type), let parameter = Parameter.standard(code, of: type)
            else {
                throw SearchError(
                    .invalid,
                    "\(extensionURL) applies to R4's indexed parameters, and \(type) has none with the code '\(code)'. "
                        + "To drop a custom parameter, delete its definition")
            }
            if isOff, let user = parameter.neededBy {
                throw SearchError(.invalid, "\(type).\(code) must stay indexed for \(user)")
            }
        }
        return isOff ? types.map { "\($0).\(code)" } : []
    }
}

extension Parameter {
    /// The part of the server that reads this parameter's terms. Code that searches by a fixed parameter must list it here.
    var neededBy: String? {
        switch (type, code) {
        case ("SearchParameter", _), (_, "url"): "definitions and canonical references"
        case ("Subscription", _): "subscriptions"
        case (_, "_security"), (_, "_tag"), (_, "_profile"): "the record policy and $meta"
        case (_, "identifier"), ("Patient", "link"): "identity and conditional writes"
        case (_, "patient"), (_, "subject"), ("DocumentReference", "location"): "patients' records"
        case ("Patient", "family"), ("Patient", "given"), ("Patient", "birthdate"): "tracing"
        case ("Observation", "code"), ("Observation", "category"), ("Observation", "date"): "$lastn"
        case ("Task", "code"), ("Task", "period"): "the services' own searches"
        default:
            Schema.r4.compartments.contains { $0.parameters[type]?.contains(code) == true }
                ? "compartments" : nil
        }
    }
}

extension SearchView {
    /// The parameters by which the view refuses to search until an operator switches them back on.
    package func unindexedParameters() throws -> UnindexedParameters {
        try (ownReader == nil ? partitions?.definitions().unindexed : definition?.unindexed)
            ?? UnindexedParameters()
    }

    /// The parameters that were switched back on, while some entries still lack their terms.
    var returningParameters: UnindexedParameters? {
        indexState?.cursor == nil ? nil : definition?.changes.returning
    }

    func requireIndex(of parameter: Parameter) throws {
        // A view without a partition would have to wait for the definitions.
        guard !parameter.isCustom, ownReader != nil || parameter.neededBy == nil else { return }
        var name: String { "Search parameter '\(parameter.code)' of \(parameter.type)" }
        if try unindexedParameters().contains(parameter) {
            throw SearchError(
                .unindexed,
                "\(name) is not indexed in this base. GET metadata lists the parameters that can be used"
            )
        }
        if returningParameters?.contains(parameter) == true {
            throw SearchError(
                .indexing, "\(name) is being indexed. GET $reindex shows the progress")
        }
    }

    /// For criteria that only test given resources, and so need no index unless they follow references.
    package func allowingUnindexed<Value>(_ parse: () throws -> Value) rethrows -> Value {
        let outer = allowsUnindexed
        allowsUnindexed = true
        defer { allowsUnindexed = outer }
        return try parse()
    }
}
