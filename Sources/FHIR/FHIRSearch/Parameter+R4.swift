import FHIRSchema
import JSON
import Primitives
import Synchronization

/// The parameters that R4 defines with an expression.
extension Parameter {
    /// In the order of their codes. A type's parameters are compiled on first use.
    package static func standard(of type: String) -> [Parameter] {
        if let known = compiled.withLock({ $0[type] }) { return known }
        let parameters = standardSpecs(of: type).enumerated().map { number, spec in
            do {
                return try Parameter(
                    spec, id: [Term.typeByte(type), Term.firstOrdinal + UInt8(number)])
            } catch {
                preconditionFailure("search parameter \(type).\(spec.code): \(error)")
            }
        }
        compiled.withLock { $0[type] = parameters }
        return parameters
    }

    package static func standard(_ code: String, of type: String) -> Parameter? {
        standard(of: type).first { $0.code == code }
    }

    /// Each code once.
    package static func standardCodes(of types: [String]) -> [String] {
        Set(types.flatMap { standard(of: $0).map(\.code) }).sorted()
    }

    /// The parameters that every type has and that the search handles without an expression.
    package static let general: [(code: String, kind: Kind)] = [
        ("_id", .token), ("_lastUpdated", .date), ("_list", .special), ("_text", .string),
        ("_content", .string), ("_has", .special),
    ]

    private static let compiled = Mutex<[String: [Parameter]]>([:])

    /// Examples in the specification's package, which define nothing for real resources.
    private static let examples: Set = ["part-agree", "item-subject"]

    static func standardSpecs(of type: String) -> [ParameterSpec] {
        guard let definition = Schema.r4.resourceType(named: type) else { return [] }
        var specs: [String: ParameterSpec] = [:]
        for parameter in Schema.r4.searchParameters(of: definition) {
            guard let expression = parameter.expression, !examples.contains(parameter.code),
                !general.contains(where: { $0.code == parameter.code }),
                specs[parameter.code] == nil || !parameter.isExperimental
            else { continue }
            var spec = ParameterSpec(
                type: type, code: parameter.code, kind: parameter.kind, url: parameter.url,
                expression: expression, targets: parameter.targets, isPhonetic: parameter.isPhonetic
            )
            spec.components = parameter.components.compactMap { component in
                Schema.r4.searchParameter(url: component.definition).map {
                    ParameterSpec.Component(kind: $0.kind, expression: component.expression)
                }
            }
            specs[parameter.code] = corrected(spec)
        }
        return specs.values.sorted { $0.code < $1.code }
    }

    /// Errata of R4 4.0.1.
    private static func corrected(_ spec: ParameterSpec) -> ParameterSpec {
        var spec = spec
        if spec.type == "DocumentReference", spec.code == "relationship" {
            // The two expressions are swapped.
            spec.components = [
                .init(kind: .reference, expression: "target"),
                .init(kind: .token, expression: "code"),
            ]
        }
        return spec
    }
}
