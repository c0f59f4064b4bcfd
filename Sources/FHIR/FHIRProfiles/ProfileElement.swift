import FHIRPath
import FHIRSchema
import FHIRTerminology
import JSON

/// An element of a snapshot, with its children and slices. Rules that R4 itself states stay in
/// the schema; apart from cardinality and types, the fields hold what profiles have added.
struct ProfileElement: Sendable {
    struct AllowedType: Sendable {
        let type: TypeDefinition
        /// A value must conform to one of these.
        var profiles: [String] = []
        /// The target of a reference must have the type of one of these.
        var targetProfiles: [String] = []

        func admits(_ other: TypeDefinition) -> Bool {
            type.code == other.code || type.isAbstract && other.isSubtype(of: type)
        }
    }

    /// A `fixed[x]`, `pattern[x]`, `minValue[x]` or `maxValue[x]`.
    struct ValueRule: Sendable, Equatable {
        enum Kind: String, CaseIterable { case fixed, pattern, minValue, maxValue }

        let kind: Kind
        /// As in the JSON name, so with a capital letter: `Uri`, `Coding`.
        let typeSuffix: String
        let value: JSONValue

        var node: FHIRNode? {
            let type =
                Schema.r4.type(named: typeSuffix)
                ?? Schema.r4.type(named: typeSuffix.prefix(1).lowercased() + typeSuffix.dropFirst())
            return type.map { FHIRNode(value, type: $0) }
        }
    }

    struct Binding: Sendable {
        var strength: String
        var valueSet: String?
    }

    struct Constraint: Sendable {
        let key: String
        let json: JSONValue
        let expression: Result<FHIRPathExpression, FHIRPathError>
    }

    /// nil for the root.
    var definition: ElementDefinition?
    /// The full name: `a/b` for a reslice.
    var sliceName: String?
    var min = 0
    /// nil for `*`.
    var max: Int?
    var types: [AllowedType]
    var hasNarrowedTypes = false
    /// The cardinality of a primitive's own `value`: true for 1..1, false for 0..0.
    var needsPrimitiveValue: Bool?
    /// Those of base profiles first. All of them apply.
    var valueRules: [ValueRule] = []
    var maxLength: Int?
    var binding: Binding?
    var constraints: [Constraint] = []
    var slicing: Slicing?
    /// Members of the differential that do not affect validation, such as `short`.
    var annotations = JSONObject()
    /// Empty unless a differential has walked into the element.
    var children: [ProfileElement] = []
    var slices: [ProfileElement] = []

    init(types: [AllowedType]) { self.types = types }

    init(_ definition: ElementDefinition) {
        self.definition = definition
        min = definition.isRequired ? 1 : 0
        max = definition.isRepeating ? nil : 1
        types = definition.types.map { AllowedType(type: $0.type) }
    }

    var name: String { definition?.name ?? "" }
    var isChoice: Bool { definition?.isChoice == true }
    var isExtension: Bool { types.count == 1 && types[0].type.name == "Extension" }

    /// The types, without those that a closed slicing leaves no slice for.
    var possibleTypes: [AllowedType] {
        guard isChoice, slicing?.rules == .closed, !slices.isEmpty else { return types }
        return types.filter { one in
            slices.contains { $0.types.contains { $0.admits(one.type) } }
        }
    }

    /// The profile that every value has, if there is exactly one.
    var onlyProfile: String? {
        types.count == 1 && types[0].profiles.count == 1 ? types[0].profiles[0] : nil
    }

    /// The URL that an extension of this element has.
    var extensionURL: String? {
        guard isExtension else { return nil }
        return child(named: "url")?.valueRules.last?.value.string
            ?? onlyProfile.map { Canonical($0).url }
    }

    func child(named name: String) -> ProfileElement? { children.first { $0.name == name } }

    /// The invariants of R4, which the base validator checks.
    var baseInvariants: [Invariant] {
        let type = types.count == 1 ? types[0].type : Schema.r4.type(named: "Element")
        return (type?.invariants ?? []) + (definition?.invariants ?? [])
    }

    private static let coreBindings = DefinitionTable(CoreBindingTable.text)

    var baseBinding: Binding? {
        guard let path = definition?.path, let entry = Self.coreBindings.resource(Canonical(path))
        else { return nil }
        return Binding(
            strength: entry["strength"]?.string ?? "", valueSet: entry["valueSet"]?.string)
    }
}

extension JSONValue {
    /// The items of an array member; empty if it is absent or is not an array.
    func list(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    func strings(_ name: String) -> [String] { list(name).compactMap { $0.string } }
}

extension TypeDefinition {
    /// The type code as it ends the JSON name of a choice.
    var choiceSuffix: String { code.prefix(1).uppercased() + code.dropFirst() }
}
