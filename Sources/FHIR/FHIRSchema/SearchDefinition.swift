/// A SearchParameter of R4 4.0.1, as published.
package struct SearchDefinition: Sendable {
    package enum Kind: String, Sendable {
        case number, date, string, token, reference, composite, quantity, uri, special
    }

    package struct Component: Sendable {
        /// The URL of the parameter that gives the component's type.
        package let definition: String
        /// FHIRPath, relative to each result of the composite's expression.
        package let expression: String
    }

    package let url: String
    /// The name in a query.
    package let code: String
    package let kind: Kind
    /// The types that have the parameter; `Resource` and `DomainResource` occur too.
    package let bases: [String]
    /// FHIRPath; one union over all bases. nil for `_text`, `_content`, `_query` and a few more.
    package let expression: String?
    /// The resource types that a reference parameter can point to.
    package let targets: [String]
    package let components: [Component]
    /// True for `_text`, `_content`, `_query`, `_filter` and the parameters on extensions.
    package let isExperimental: Bool
    package let isPhonetic: Bool
}

extension Schema {
    /// All search parameters. They are read on first use, separately from the types.
    package var searchParameters: [SearchDefinition] { SearchDefinitions.r4.all }

    /// The parameters of a type, inherited ones such as `_id` first.
    package func searchParameters(of type: TypeDefinition) -> [SearchDefinition] {
        let table = SearchDefinitions.r4
        return (type.base.map(searchParameters(of:)) ?? [])
            + table.byBase[type.name, default: []].map { table.all[$0] }
    }

    package func searchParameter(code: String, of type: TypeDefinition) -> SearchDefinition? {
        let table = SearchDefinitions.r4
        if let index = table.byBaseAndCode[type.name + "." + code] { return table.all[index] }
        return type.base.flatMap { searchParameter(code: code, of: $0) }
    }

    package func searchParameter(url: String) -> SearchDefinition? {
        SearchDefinitions.r4.byURL[url].map { SearchDefinitions.r4.all[$0] }
    }
}

private final class SearchDefinitions: Sendable {
    static let r4 = SearchDefinitions()

    let all: [SearchDefinition]
    let byBase: [String: [Int]]
    let byBaseAndCode: NameTable<Int>
    let byURL: NameTable<Int>

    init() {
        all = TableRow.sections(of: SearchDefinitionTable.text, tag: "P").map { head, rows in
            guard let kind = SearchDefinition.Kind(rawValue: head[3]) else {
                preconditionFailure("search table: bad type for \(head[1])")
            }
            return SearchDefinition(
                url: "http://hl7.org/fhir/SearchParameter/" + head[1], code: head[2], kind: kind,
                bases: head.words(4), expression: head[5].isEmpty ? nil : head[5],
                targets: head.words(6),
                components: rows.map { .init(definition: $0[1], expression: $0[2]) },
                isExperimental: head.has(flag: "x", in: 7), isPhonetic: head.has(flag: "p", in: 7))
        }
        var byBase: [String: [Int]] = [:]
        var byBaseAndCode: [(String, Int)] = []
        for (index, parameter) in all.enumerated() {
            for base in parameter.bases {
                byBase[base, default: []].append(index)
                byBaseAndCode.append((base + "." + parameter.code, index))
            }
        }
        self.byBase = byBase
        self.byBaseAndCode = NameTable(byBaseAndCode)
        byURL = NameTable(all.enumerated().map { ($1.url, $0) })
    }
}
