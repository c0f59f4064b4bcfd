/// The types of FHIR R4 4.0.1, read from the generated tables on first use.
///
///     let observation = Schema.r4.resourceType(named: "Observation")
///     observation?.property(named: "valueQuantity")?.type.name  // "Quantity"
package final class Schema: Sendable {
    package static let r4 = Schema()

    /// All types, nested ones included, each after its base.
    package let types: [TypeDefinition]
    /// Every declared element, once.
    package let elements: [ElementDefinition]
    /// The 146 types that a resource can have, in alphabetical order.
    package let resourceTypes: [TypeDefinition]
    /// The value sets of the required bindings.
    package let valueSets: [ValueSetDefinition]
    private let typesByName: NameTable<TypeDefinition>
    private let valueSetsByURL: NameTable<ValueSetDefinition>

    /// Any type, by `TypeDefinition.name`.
    package func type(named name: String) -> TypeDefinition? { typesByName[name] }

    /// The type for a `resourceType` property; nil for data types and abstract types.
    package func resourceType(named name: String) -> TypeDefinition? {
        guard let type = typesByName[name], type.kind == .resource, !type.isAbstract else {
            return nil
        }
        return type
    }

    /// The value set of a required binding, by its URL without a version.
    package func valueSet(url: String) -> ValueSetDefinition? { valueSetsByURL[url] }

    private init() {
        let valueSets = TableRow.sections(of: ValueSetTable.text, tag: "V").map { head, rows in
            let includes = rows.map {
                ValueSetDefinition.Include(system: $0[1], codes: $0.fields(from: 2))
            }
            return (head[1], ValueSetDefinition(url: head[2], includes: includes))
        }
        self.valueSets = valueSets.map { $0.1 }
        valueSetsByURL = NameTable(valueSets.map { ($0.1.url, $0.1) })

        (types, elements) = Self.readTypes(valueSets: NameTable(valueSets))
        typesByName = NameTable(types.map { ($0.name, $0) })
        resourceTypes = types.filter { $0.kind == .resource && !$0.isAbstract }
            .sorted { $0.name < $1.name }
    }

    private static func readTypes(
        valueSets: NameTable<ValueSetDefinition>
    ) -> ([TypeDefinition], [ElementDefinition]) {
        let sections = TableRow.sections(of: TypeTable.text, tag: "T")
        let indexes = NameTable(sections.enumerated().map { ($1.0[1], $0) })

        func reference(_ word: String) -> ElementDefinition.TypeReference {
            let names = TableRow.split(word, at: ",")
            guard let index = indexes[names[0]] else {
                preconditionFailure("type table: unknown type \(word)")
            }
            let head = sections[index].0
            return (index, head[2] == "profile" ? head[3] : head[1], Array(names.dropFirst()))
        }

        var types: [TypeDefinition] = []
        var elements: [ElementDefinition] = []
        for (head, rows) in sections {
            guard let kind = TypeDefinition.Kind(rawValue: head[2]) else {
                preconditionFailure("type table: bad kind for \(head[1])")
            }
            let base = indexes[head[3]].map { types[$0] }
            let inherited = base?.elements.count ?? 0
            let first = elements.count
            for (at, row) in rows.enumerated() where row[0] == "E" {
                elements.append(
                    ElementDefinition(
                        row: row, owner: head[1], position: inherited + elements.count - first,
                        index: elements.count, types: row.words(3).map(reference),
                        requiredBinding: valueSets[row[4]],
                        invariants: rows[(at + 1)...].prefix { $0[0] == "J" }.map(invariant)))
            }
            types.append(
                TypeDefinition(
                    name: head[1], index: types.count, kind: kind, isAbstract: !head[4].isEmpty,
                    base: base, invariants: rows.prefix { $0[0] == "I" }.map(invariant),
                    ownElements: Array(elements[first...])))
        }
        return (types, elements)
    }

    private static func invariant(_ row: TableRow) -> Invariant {
        guard let severity = Invariant.Severity(rawValue: row[2]) else {
            preconditionFailure("type table: bad severity for \(row[1])")
        }
        return Invariant(key: row[1], severity: severity, expression: row[3], human: row[4])
    }
}
