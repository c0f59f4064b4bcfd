/// An element of a type. Derived types share the instances of the elements that they inherit.
package final class ElementDefinition: Sendable {
    /// The FHIRPath name, without `[x]`.
    package let name: String
    /// The path in the type that declares it: `Observation.value[x]`, `Resource.id`.
    package let path: String
    /// The index in `TypeDefinition.elements`, the same in every type that has this element.
    package let position: Int
    /// The index in `Schema.elements`, for side tables. Not stable between builds: never store it.
    package let index: Int
    /// The minimum cardinality is 1. R4 uses only 0 and 1.
    package let isRequired: Bool
    /// The maximum cardinality is `*`, so JSON has an array. R4 uses only 1 and `*`.
    package let isRepeating: Bool
    package let isChoice: Bool
    package let isSummary: Bool
    package let isModifier: Bool
    /// XML has an attribute for it. Such an element cannot have an id or extensions.
    package let isXMLAttribute: Bool
    /// The element reuses the nested type of another one, as `Questionnaire.item.item` does.
    package let isContentReference: Bool
    /// One entry, or one per type of a choice.
    package let types: [ElementType]
    /// The value set of a binding of strength `required`.
    package let requiredBinding: ValueSetDefinition?
    /// The rules for this element in addition to those of its type.
    package let invariants: [Invariant]

    init(
        row: TableRow, owner: String, position: Int, index: Int, types: [TypeReference],
        requiredBinding: ValueSetDefinition?, invariants: [Invariant]
    ) {
        let isChoice = row[1].utf8.last == UInt8(ascii: "]")
        let name = isChoice ? String(row[1].dropLast("[x]".count)) : row[1]
        self.name = name
        self.isChoice = isChoice
        self.path = owner + "." + row[1]
        self.position = position
        self.index = index
        self.isRequired = row.has(flag: "!", in: 2)
        self.isRepeating = row.has(flag: "*", in: 2)
        self.isSummary = row.has(flag: "s", in: 2)
        self.isModifier = row.has(flag: "m", in: 2)
        self.isXMLAttribute = row.has(flag: "a", in: 2)
        self.isContentReference = row.has(flag: "r", in: 2)
        self.requiredBinding = requiredBinding
        self.invariants = invariants
        self.types = types.map { type in
            let suffix = isChoice ? type.code.prefix(1).uppercased() + type.code.dropFirst() : ""
            return ElementType(
                propertyName: name + suffix, typeIndex: type.index, targets: type.targets,
                primitive: PrimitiveType(rawValue: type.code))
        }
    }

    typealias TypeReference = (index: Int, code: String, targets: [String])

    /// One property per type.
    package var properties: [Property] {
        types.indices.map {
            Property(
                element: self, typeIndex: types[$0].typeIndex, choice: $0,
                primitive: types[$0].primitive)
        }
    }
}

/// One of the types that an element can have.
package struct ElementType: Sendable {
    /// The name in JSON and XML: `birthDate`, `valueQuantity`.
    package let propertyName: String
    /// Types refer to each other in cycles, so an element holds an index into `Schema.types`.
    package let typeIndex: Int
    /// The resource types that a Reference or canonical may point to. Empty means any.
    package let targets: [String]
    let primitive: PrimitiveType?

    /// `Resource` for an element that holds any resource: read `resourceType` for the real type.
    package var type: TypeDefinition { Schema.r4.types[typeIndex] }
}

/// An element with one of its types, as selected by a name in JSON or XML.
package struct Property: Sendable {
    package let element: ElementDefinition
    package let typeIndex: Int
    /// The index in `element.types`.
    package let choice: Int
    /// `type.primitive`, without a lookup in the schema.
    package let primitive: PrimitiveType?

    package var type: TypeDefinition { Schema.r4.types[typeIndex] }
    package var name: String { element.types[choice].propertyName }
    /// See `ElementType.targets`.
    package var targets: [String] { element.types[choice].targets }
}
