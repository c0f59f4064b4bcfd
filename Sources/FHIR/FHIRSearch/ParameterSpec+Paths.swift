import FHIRPath
import FHIRSchema

/// Finds the paths of a SearchParameter that can never select a value, such as misspelt ones, and those
/// whose elements do not fit the parameter's type.
///
/// Only writes are refused for them. A stored definition keeps its other paths, and its index.
extension ParameterSpec {
    private typealias Types = [TypeDefinition]?

    /// Of the whole definition, for all its base types.
    var pathFault: Parameter.DefinitionProblem? {
        do throws(FHIRPathError) {
            var inputs: [(base: TypeDefinition, types: Types)] = []
            for name in Set(bases).sorted() {
                guard let base = Schema.r4.type(named: name), base.kind == .resource else {
                    throw FHIRPathError(
                        .semantic, "the base '\(name.prefix(64))' is not a resource type")
                }
                inputs.append((base, [base]))
            }
            for text in [expression] + components.map(\.expression)
            where (try? FHIRPathExpression(text))?.usesContent == true {
                return Parameter.DefinitionProblem(
                    description:
                        "it reads the content in 'data', which may be in a document bucket and is not indexed. Use the attachment's size or hash. "
                        + "After children() or descendants(), choose elements by their name or by a type such as Coding",
                    isCommon: true)
            }
            let elements = try check(expression, "the expression", as: kind, on: inputs)
            for (number, component) in components.enumerated() {
                _ = try check(
                    component.expression, "component[\(number)]", as: component.kind, on: elements)
            }
            return nil
        } catch {
            let isSemantic: Bool = error.kind == .semantic
            let fault: String =
                isSemantic ? "a path selects nothing" : "its expression is not valid FHIRPath"
            return Parameter.DefinitionProblem(
                description: "\(fault): \(error)", isCommon: isSemantic)
        }
    }

    /// Each operand of the union must fit a base type, unless it starts with another type. Each base type needs an operand
    /// that has values of the kind. In a unique parameter every operand must have them, since the others enforce nothing.
    private func check(
        _ text: String, _ place: String, as kind: Parameter.Kind,
        on inputs: [(base: TypeDefinition, types: Types)]
    )
        throws(FHIRPathError) -> [(base: TypeDefinition, types: Types)]
    {
        var results: [String: [Types]] = [:]
        for operand in Parameter.Path.operands(of: text) {
            let root = Parameter.Path.root(of: operand)
            let applicable = inputs.filter { root?.isSubtype(of: $0.base) != false }
            guard !applicable.isEmpty else { continue }
            let path = try FHIRPathExpression(Parameter.Path.lenient(operand))
            var errors: [FHIRPathError] = []
            for (base, types) in applicable {
                do throws(FHIRPathError) {
                    let found = try path.checkPaths(on: types, in: base)
                    results[base.name, default: []].append(found)
                } catch { errors.append(error) }
            }
            if errors.count == applicable.count {
                throw FHIRPathError(.semantic, "in \(place), \(errors[0])")
            }
        }
        if let missed = inputs.first(where: { results[$0.base.name] == nil }) {
            throw FHIRPathError(
                .semantic, "no operand of \(place) is for the base \(missed.base.name)")
        }
        for input in inputs {
            let found: [Types] = results[input.base.name] ?? []
            let unfit: [[TypeDefinition]] = found.compactMap(\.self).filter {
                !$0.flatMap(Self.valueTypes).contains(where: kind.hasValues)
            }
            guard let types = unfit.first, isUnique || unfit.count == found.count else { continue }
            let names: String = types.prefix(4).map(\.name).joined(separator: " or ")
            throw FHIRPathError(
                .semantic,
                "in \(place), \(names) has no value for a parameter of type \(kind.rawValue)")
        }
        return inputs.map { input in
            let found: [Types] = results[input.base.name] ?? []
            var seen: Set<Int> = []
            let all: [TypeDefinition] = found.flatMap { $0 ?? [] }.flatMap(Self.valueTypes).filter {
                seen.insert($0.index).inserted
            }
            return (input.base, found.contains { $0 == nil } ? nil : all)
        }
    }

    /// An extension stands for its value.
    private static func valueTypes(of type: TypeDefinition) -> [TypeDefinition] {
        type.name == "Extension" ? type.element(named: "value")?.types.map(\.type) ?? [] : [type]
    }
}

extension SearchView {
    /// One line for each active SearchParameter that has a path which selects nothing.
    package func parameterFaults() throws -> [String] {
        var seen: Set<[String]> = []
        return try customSpecs(code: nil).filter {
            seen.insert([$0.url, $0.code, $0.expression]).inserted
        }
        .compactMap { spec in spec.pathFault.map { "'\(spec.code)' (\(spec.url)): \($0)" } }
    }

    /// Their number; nil until the index has the current definitions.
    package func countParameterFaults() throws -> Int? {
        if definition?.specs.isEmpty == true { return 0 }
        return try isIndexed && indexesCurrentParameters() ? parameterFaults().count : nil
    }

}

extension Parameter {
    package var hasPathFault: Bool { isCustom && spec.pathFault != nil }
}
