import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel

/// A custom parameter of which no two resources of its type may share a value.
package struct UniqueParameter: Sendable {
    /// One value, or one combination of a composite's values.
    struct Value: Hashable {
        var parts: [[Bytes]]
        /// Every indexed resource with the value has this term.
        var term: Bytes
    }

    private static let extensionURL = "http://hapifhir.io/fhir/StructureDefinition/sp-unique"
    private static let valuesMax = 1_000

    let parameter: Parameter
    /// The id of the SearchParameter that defines it.
    package let source: String

    package var type: String { parameter.type }
    package var code: String { parameter.code }

    /// Two resources that share a value share one of these.
    package func terms(in resource: JSONObject) throws -> [Bytes] {
        try values(in: resource).map(\.term)
    }

    /// A number for each value, which is the same on every member. Different values seldom share one.
    package func digests(in resource: JSONObject) throws -> [Int] {
        try values(in: resource).map {
            Int(truncatingIfNeeded: fingerprint($0.parts.joined().joined(separator: [0])))
        }
    }

    private init?(_ spec: ParameterSpec, source: String) {
        self.source = source
        // As for searches, a stored definition that cannot be used defines nothing.
        guard spec.isUnique, Self.canBeUnique(spec), let compiled = try? Parameter(custom: spec)
        else { return nil }
        parameter = compiled
    }

    private static func defined(by definition: JSONObject) -> [UniqueParameter] {
        ParameterSpec.all(in: [definition]) { $0 }.compactMap {
            UniqueParameter($0, source: definition["id"]?.string ?? "")
        }
    }

    /// - Parameter revision: older definitions were stored without a check, and are not in force.
    package static func all(in view: SearchView, since revision: Revision) throws
        -> [UniqueParameter]
    {
        try view.asServer(.definitions) { try view.findAll("SearchParameter", []) }.filter {
            ($0.loaded?.record.modRevision ?? $0.position.revision) >= revision
        }
        .flatMap { defined(by: try $0.stored(in: view).tree) }
    }

    /// Whether another SearchParameter would take over its code, and with that its index.
    package func isShadowed(by definition: JSONObject) -> Bool {
        definition["id"]?.string != source
            && ParameterSpec.all(in: [definition]) { $0 }.contains {
                $0.type == type && $0.code == code
            }
    }

    /// Those that SearchParameters define, without the ones that are in force already.
    package static func added(by definitions: [JSONObject], to current: [UniqueParameter])
        -> [UniqueParameter]
    {
        definitions.flatMap(defined(by:)).filter { new in
            !current.contains { $0.parameter.id == new.parameter.id }
        }
    }

    static func flags(in definition: JSONValue) -> [JSONValue?] {
        (definition["extension"]?.array ?? []).filter { $0["url"]?.string == extensionURL }.map {
            $0["valueBoolean"]
        }
    }

    static func isAsked(by definition: JSONValue) -> Bool {
        flags(in: definition).contains(.bool(true))
    }

    static func problem(withDefinition definition: JSONValue, _ specs: [ParameterSpec]) -> String? {
        guard definition["status"] == "active",
            flags(in: definition).contains(where: { $0 != .bool(false) })
        else { return nil }
        guard isAsked(by: definition) else { return "the extension sp-unique needs a valueBoolean" }
        guard !specs.isEmpty else {
            return "a unique parameter needs a base type, and a url and code other than R4's"
        }
        return specs.allSatisfy(canBeUnique)
            ? nil
            : "only tokens, strings, references and URIs can be unique, and dates after a composite's first component"
    }

    private static func canBeUnique(_ spec: ParameterSpec) -> Bool {
        let kinds = spec.kind == .composite ? spec.components.map(\.kind) : [spec.kind]
        return kinds[0] != .date
            && Set(kinds).isSubset(of: [.token, .string, .reference, .uri, .date])
    }

    func values(in resource: JSONObject) throws -> Set<Value> {
        guard let node = FHIRNode(resource: .object(SubscriptionSecrets.masked(resource))) else {
            return []
        }
        var found: Set<Value> = []
        for element in parameter.values(in: node) {
            var components = [[element]]
            if case .composite(let parts) = element { components = parts }
            var combined: [Value] = components[0].compactMap { first in
                var terms: [Bytes] = []
                Term.add(first, id: parameter.id, withWords: false, to: &terms)
                return first.identity.map { Value(parts: [$0], term: terms[0]) }
            }
            for component in components.dropFirst() {
                let identities = Set(component.compactMap(\.identity))
                try checkCount(combined.count * identities.count)
                combined = combined.flatMap { value in
                    identities.map { Value(parts: value.parts + [$0], term: value.term) }
                }
            }
            found.formUnion(combined)
            try checkCount(found.count)
        }
        return found
    }

    private func checkCount(_ count: Int) throws(SearchError) {
        guard count > Self.valuesMax else { return }
        throw SearchError(
            .tooCostly,
            "A \(type) may have at most \(Self.valuesMax) values of the unique parameter '\(code)'")
    }
}

extension ElementValue {
    /// Equal for values that count as the same; nil for one that identifies nothing, such as a display.
    fileprivate var identity: [Bytes]? {
        switch self {
        case .string(let text), .name(let text): [StringFolding.fold(text)]
        case .token(let system, let code), .identifier(let system, let code):
            code.isEmpty ? nil : [Bytes(system.utf8), Bytes(code.utf8)]
        case .reference(let target): [target.key]
        case .url(let url, let version): [Bytes(url.utf8), Bytes((version ?? "").utf8), []]
        case .date(let span): [Term.bytes(span.lower), Term.bytes(span.upper)]
        default: nil
        }
    }
}
