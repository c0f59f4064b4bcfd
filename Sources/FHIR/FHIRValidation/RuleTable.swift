import FHIRSchema

/// The checks of each type and element, prepared once. Profiles can add tables of the same shape.
final class RuleTable: Sendable {
    struct TypeRules: Sendable {
        let required: ElementSet
        let rule: TypeRule?
        let invariants: [CompiledInvariant]

        var hasInvariants: Bool { !invariants.isEmpty }
    }

    static let r4 = RuleTable(Schema.r4)

    /// By `TypeDefinition.index`.
    let types: [TypeRules]
    /// By `ElementDefinition.index`.
    let elementInvariants: [[CompiledInvariant]]

    private init(_ schema: Schema) {
        func compile(_ invariants: [Invariant], on type: TypeDefinition?) -> [CompiledInvariant] {
            invariants.filter { !InvariantErrata.builtIn.contains($0.key) }
                .map { CompiledInvariant($0, on: type) }
        }
        types = schema.types.map { type in
            precondition(
                type.elements.count <= ElementSet.bitWidth,
                "\(type.name) has \(type.elements.count) elements, too many for an ElementSet")
            return TypeRules(
                required: type.elements.reduce(0) { $1.isRequired ? $0 | $1.bit : $0 },
                rule: TypeRule(type), invariants: compile(type.invariants, on: type))
        }
        elementInvariants = schema.elements.map { compile($0.invariants, on: nil) }
    }
}
