import JSON

/// A `compose.include.filter` (R4 value set `filter-operator`).
struct ConceptFilter: Sendable {
    let property: String
    let operation: String
    let value: String

    init(_ entry: JSONValue) {
        property = entry["property"]?.string ?? ""
        operation = entry["op"]?.string ?? ""
        value = entry["value"]?.string ?? ""
    }

    private var isOnCode: Bool { property == "concept" || property == "code" }

    /// Whether a concept passes the filter.
    ///
    /// - Parameter only: the one concept that will be tested, if known. Its ancestors are usually
    ///   far fewer than the descendants of the filter's code.
    /// - Parameter steps: increased by the concepts and the text that are examined.
    func predicate(
        in system: CodeSystem, only: CodeSystem.Concept? = nil, steps: inout Int
    ) throws(TerminologyError) -> (CodeSystem.Concept) -> Bool {
        steps += 1 + value.utf8.count / 16
        switch operation {
        case "is-a", "descendent-of", "is-not-a", "generalizes":
            guard isOnCode else { throw unsupported(in: system) }
            guard let root = system.concept(value)?.code else {
                throw TerminologyError(
                    .invalid, "A filter names the code '\(value)', which \(system.url) lacks.")
            }
            var codes: Set<String>
            if operation == "generalizes" {
                codes = system.ancestors(of: root)
            } else if let only {
                let ancestors = system.ancestors(of: only.code)
                steps += ancestors.count
                codes = ancestors.contains(root) ? [only.code] : []
            } else {
                codes = system.descendants(of: root)
            }
            steps += codes.count
            if operation == "descendent-of" { codes.remove(root) }
            return { codes.contains($0.code) != (operation == "is-not-a") }
        case "=":
            let values = try reader(in: system)
            return { values($0).contains(value) }
        case "in", "not-in":
            let values = try reader(in: system)
            let wanted = Set(
                value.split(separator: ",").map { String($0.drop { $0.isWhitespace }) })
            return { wanted.isDisjoint(with: values($0)) == (operation == "not-in") }
        case "exists":
            let values = try reader(in: system)
            return { values($0).isEmpty == (value == "false") }
        default: throw unsupported(in: system)
        }
    }

    private func reader(
        in system: CodeSystem
    ) throws(TerminologyError) -> (CodeSystem.Concept) -> [String] {
        if isOnCode { return { [$0.code] } }
        switch property {
        case "display": return { $0.display.map { [$0] } ?? [] }
        case "parent": return { $0.parents }
        case "child": return { $0.children }
        case "inactive": return { [String($0.isInactive)] }
        case "notSelectable": return { [String($0.isAbstract)] }
        default:
            guard system.propertyCodes.contains(property) else { throw unsupported(in: system) }
            return { $0.values(of: property) }
        }
    }

    private func unsupported(in system: CodeSystem) -> TerminologyError {
        TerminologyError(
            .notSupported,
            "The filter '\(property) \(operation) \(value)' on \(system.url) is not supported.")
    }
}
