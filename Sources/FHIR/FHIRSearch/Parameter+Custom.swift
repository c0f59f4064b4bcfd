import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives

/// Parameters that stored SearchParameter resources define.
extension Parameter {
    /// Pairs of a type and a custom parameter that are indexed. Further ones work without the index.
    static let customIndexedMax = 1_000

    package struct DefinitionProblem: Error, CustomStringConvertible {
        package let description: String
        /// A path selects nothing, or R4 defines the code. Published packages have both faults.
        package var isCommon: Bool = false
    }

    /// Why an active SearchParameter cannot be used; nil if it can, or if it is not active.
    package static func problem(withDefinition resource: JSONValue) -> DefinitionProblem? {
        do {
            let specs = try specs(of: resource)
            if let problem = UniqueParameter.problem(withDefinition: resource, specs) {
                return DefinitionProblem(description: problem)
            }
            if let fault = specs.first?.pathFault { return fault }
            for spec in specs { _ = try Parameter(custom: spec) }
            return nil
        } catch {
            return error as? DefinitionProblem
                ?? DefinitionProblem(
                    description: (error as? SearchError)?.message
                        ?? "its expression is not valid FHIRPath: \(error)")
        }
    }

    convenience init(custom spec: ParameterSpec) throws(FHIRPathError) {
        try self.init(
            spec, id: [Term.typeByte(spec.type), Term.customOrdinal] + Term.bytes(spec.digest))
    }

    /// One for each base type. R4's own definitions yield none, since they are built in, and neither
    /// does a resource that switches one of them off.
    static func specs(of resource: JSONValue) throws -> [ParameterSpec] {
        guard try UnindexedParameters.names(in: resource) == nil else { return [] }
        let url = resource["url"]?.string ?? ""
        guard resource["status"]?.string == "active", Schema.r4.searchParameter(url: url) == nil
        else { return [] }
        guard let code = resource["code"]?.string, code.first?.isLetter == true,
            code.utf8.count <= 64,
            code.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) })
        else {
            throw SearchError(
                .invalid, "its code must be a letter followed by at most 63 letters, digits, - or _"
            )
        }
        guard let kind = resource["type"]?.string.flatMap(Kind.init), kind != .special,
            let expression = resource["expression"]?.string
        else {
            throw SearchError(.unsupported, "it needs an expression, and a type other than special")
        }
        var spec = ParameterSpec(
            type: "", code: code, kind: kind, url: url, expression: expression,
            targets: resource["target"]?.array?.compactMap(\.string).filter(ResourceType.exists)
                ?? [],
            isPhonetic: kind == .string && resource["xpathUsage"]?.string == "phonetic")
        spec.isUnique = UniqueParameter.isAsked(by: resource)
        if kind == .composite { spec.components = try components(of: resource) }
        let bases = resource["base"]?.array?.compactMap(\.string) ?? []
        spec.bases = bases
        let types = Schema.r4.resourceTypes.filter { type in
            bases.contains { type.isSubtype(of: $0) }
        }
        if let taken = types.first(where: { standard(code, of: $0.name) != nil }) {
            throw DefinitionProblem(
                description: "R4 defines '\(code)' for \(taken.name) already; choose another code",
                isCommon: true)
        }
        return types.map { type in
            spec.type = type.name
            return spec
        }
    }

    private static func components(of resource: JSONValue) throws(SearchError) -> [ParameterSpec
        .Component]
    {
        let listed = resource["component"]?.array ?? []
        let components = listed.compactMap { component -> ParameterSpec.Component? in
            let definition = component["definition"]?.string.flatMap(
                Schema.r4.searchParameter(url:))
            guard let kind = definition?.kind,
                kind != .composite, kind != .special,
                let expression = component["expression"]?.string
            else { return nil }
            // HAPI's unique parameters name the resource, and mean the values of the component's definition.
            let meansDefinition =
                !UniqueParameter.flags(in: resource).isEmpty && ResourceType.exists(expression)
            let defined: String? = meansDefinition ? definition?.expression : nil
            return ParameterSpec.Component(kind: kind, expression: defined ?? expression)
        }
        guard components.count == listed.count, components.count >= 2 else {
            throw SearchError(
                .unsupported, "a composite needs two or more components that R4's parameters define"
            )
        }
        return components
    }
}
