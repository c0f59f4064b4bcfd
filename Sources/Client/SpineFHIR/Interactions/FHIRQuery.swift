/// The parameters of a search or a condition, all of which must match: `["family": "O'Brien", "birthdate": "ge1980"]`.
///
/// A value is text: `,`, `|`, `$` and `\` in it stand for themselves. The methods build lists and tokens.
public struct FHIRQuery: Sendable, ExpressibleByDictionaryLiteral {
    private var items: [(name: String, value: String)] = []

    /// No parameters.
    public init() {}

    /// Names, which may repeat and have modifiers or chains, and their values.
    public init(dictionaryLiteral elements: (String, String)...) {
        items = elements.map { ($0, Self.escaped($1)) }
    }

    /// Matches the resources with this identifier.
    public static func identifier(system: String, value: String) -> FHIRQuery {
        FHIRQuery().and("identifier", system: system, code: value)
    }

    /// Adds a parameter.
    public func and(_ name: String, _ value: String) -> FHIRQuery { and(name, anyOf: [value]) }

    /// Adds a list: alternatives, or the keys of `_sort`. The server refuses an empty one.
    public func and(_ name: String, anyOf values: [String]) -> FHIRQuery {
        and(name, verbatim: values.map(Self.escaped).joined(separator: ","))
    }

    /// Adds a token with its system.
    public func and(_ name: String, system: String, code: String) -> FHIRQuery {
        and(name, verbatim: "\(Self.escaped(system))|\(Self.escaped(code))")
    }

    /// Adds a value in FHIR's search syntax, such as a quantity, a composite or a `_filter`. Do not put users' text in it.
    public func and(_ name: String, verbatim value: String) -> FHIRQuery {
        var query = self
        query.items.append((name, value))
        return query
    }

    var encoded: String { URLText.query(items) }

    func condition() throws(FHIRError) -> String {
        guard !items.isEmpty else { throw .invalid("a condition needs at least one parameter") }
        return encoded
    }

    /// FHIR R4 "Search", Escaping Search Parameters.
    private static func escaped(_ text: String) -> String {
        var escaped = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            if "\\,|$".unicodeScalars.contains(scalar) { escaped.append("\\") }
            escaped.append(scalar)
        }
        return String(escaped)
    }
}
