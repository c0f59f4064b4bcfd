/// A data type, a resource type, or the unnamed type of a nested element such as `Patient.contact`.
///
/// There is one instance per type: compare with `===`.
package final class TypeDefinition: Sendable {
    package enum Kind: String, Sendable {
        case primitive
        case complex
        case resource
        /// Defined in place by an element's children. Its base is BackboneElement or Element.
        case nested
        /// SimpleQuantity, the one profile that the base definitions use.
        case profile
    }

    /// `dateTime`, `HumanName`, `Patient`, `SimpleQuantity`, or a path for a nested type.
    package let name: String
    /// The type code in the definitions: the name, or the base's name for nested types and
    /// profiles (`BackboneElement`, `Quantity`).
    package let code: String
    /// The index in `Schema.types`, for side tables. Not stable between builds: never store it.
    package let index: Int
    package let kind: Kind
    package let isAbstract: Bool
    /// nil for Element and Resource.
    package let base: TypeDefinition?
    /// nil unless the kind is `primitive`.
    package let primitive: PrimitiveType?
    /// The rules for every value of this type, inherited ones first.
    package let invariants: [Invariant]

    /// In definition order, inherited ones first. A primitive has `id` and `extension` only.
    package let elements: [ElementDefinition]
    private let elementsByName: NameTable<ElementDefinition>
    private let propertiesByName: NameTable<Property>

    init(
        name: String, index: Int, kind: Kind, isAbstract: Bool, base: TypeDefinition?,
        invariants: [Invariant], ownElements: [ElementDefinition]
    ) {
        self.name = name
        self.code = kind == .nested || kind == .profile ? base?.name ?? name : name
        self.index = index
        self.kind = kind
        self.isAbstract = isAbstract
        self.base = base
        self.primitive = kind == .primitive ? PrimitiveType(rawValue: name) : nil
        self.invariants = (base?.invariants ?? []) + invariants
        elements = (base?.elements ?? []) + ownElements
        elementsByName = NameTable(elements.map { ($0.name, $0) })
        propertiesByName = NameTable(elements.flatMap { $0.properties }.map { ($0.name, $0) })
    }

    /// The element with a FHIRPath name: `value`, not `value[x]` or `valueQuantity`.
    package func element(named name: String) -> ElementDefinition? { elementsByName[name] }

    /// The element and type for a JSON property or XML element name, such as `valueQuantity`.
    /// Names with a leading underscore and `resourceType` are not properties.
    package func property(named name: String) -> Property? { propertiesByName[name] }

    /// Whether this is the other type or is derived from it.
    package func isSubtype(of other: TypeDefinition) -> Bool {
        self === other || base?.isSubtype(of: other) == true
    }

    package func isSubtype(of name: String) -> Bool {
        self.name == name || base?.isSubtype(of: name) == true
    }
}

/// The primitive types (R4 "Data Types", section 2.24.0.1).
package enum PrimitiveType: String, Sendable, CaseIterable {
    case base64Binary, boolean, canonical, code, date, dateTime, decimal, id, instant, integer
    case markdown, oid, positiveInt, string, time, unsignedInt, uri, url, uuid, xhtml

    package enum JSONKind: Sendable { case boolean, number, string }

    /// The JSON type that carries a value.
    package var jsonKind: JSONKind {
        switch self {
        case .boolean: .boolean
        case .decimal, .integer, .positiveInt, .unsignedInt: .number
        default: .string
        }
    }
}

/// A rule that the definitions state in FHIRPath, as published.
package struct Invariant: Sendable, Hashable {
    package enum Severity: String, Sendable { case error, warning }

    /// Such as `per-1`. Keys are not unique: two resource types can use one for different rules.
    package let key: String
    package let severity: Severity
    package let expression: String
    package let human: String
}
