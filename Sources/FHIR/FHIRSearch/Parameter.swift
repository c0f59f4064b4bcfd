import FHIRPath
import FHIRSchema
import JSON
import Primitives

/// One search parameter of one resource type, compiled.
package final class Parameter: Sendable {
    package typealias Kind = SearchDefinition.Kind

    package let type: String
    package let code: String
    package let kind: Kind
    package let url: String
    /// The types that a reference can point to; empty for any.
    package let targets: [String]
    let isPhonetic: Bool
    /// The first bytes of its index terms.
    let id: Bytes
    let paths: [Path]
    /// As `FHIRNode.presentElements`: a resource with none of these has no values. All bits are set if that is unknown.
    let leadingElements: UInt64
    let components: [(kind: Kind, paths: [Path])]
    let hasReferenceComponent: Bool
    /// It selects the resource's own canonical URL, whose version is in another element.
    let isOwnURL: Bool
    let spec: ParameterSpec

    init(_ spec: ParameterSpec, id: Bytes) throws(FHIRPathError) {
        type = spec.type
        code = spec.code
        kind = spec.kind
        url = spec.url
        targets = spec.targets
        isPhonetic = spec.isPhonetic
        self.id = id
        self.spec = spec
        let root = Schema.r4.resourceType(named: spec.type)
        paths = try Path.compile(spec.expression, for: spec.type, on: root)
        leadingElements = paths.reduce(0) { elements, path in
            root.flatMap(path.expression.leadingElement).map { elements | 1 << $0.position }
                ?? .max
        }
        isOwnURL =
            spec.kind == .uri && paths.count == 1 && root?.isCanonical == true
            && Path.operands(of: spec.expression).contains {
                ["\(spec.type).url", "url"].contains($0)
            }
        // Of several operands, the components are resolved for the first.
        let element = paths.first?.direct?.resultType
        var components: [(Kind, [Path])] = []
        for component in spec.components {
            components.append(
                (
                    component.kind,
                    try Path.compile(component.expression, for: spec.type, on: element)
                ))
        }
        self.components = components
        hasReferenceComponent = components.contains { kind, paths in
            kind == .reference || paths.contains { $0.referenceType != nil }
        }
    }

    /// Defined by a stored SearchParameter, not by R4.
    package var isCustom: Bool { id.count > 2 }

    /// Whether its only values are `true` and `false`.
    var isBoolean: Bool {
        !paths.isEmpty && paths.allSatisfy { $0.elementTypes?.map(\.name) == ["boolean"] }
    }

    /// Whether R4 allows a resource at most one element for it.
    var hasOneElement: Bool {
        guard let element = paths.first?.singleElement else { return false }
        return paths.allSatisfy { $0.singleElement == element }
    }

    /// The value set to which R4 restricts all of its values.
    var requiredBinding: ValueSetDefinition? {
        let first = paths.first?.requiredBinding
        return paths.allSatisfy { $0.requiredBinding === first } ? first : nil
    }

    /// One operand of a parameter's union.
    struct Path: Sendable {
        /// The source of `expression`.
        var text: String
        var expression: FHIRPathExpression
        var direct: DirectPath?
        /// Replaces a final `where(resolve() is Type)`, which would drop references that have only an identifier.
        var referenceType: String?
        /// The types of the element, if the operand is only a path of names: empty if R4 has no such element.
        var elementTypes: [TypeDefinition]?
        /// The element's, if the operand is only a path of names.
        var requiredBinding: ValueSetDefinition?

        /// Set if the operand is only a path of names, none of which repeats, and perhaps a choice of type: the names.
        var singleElement: String?

        /// R4 has one expression for all types that share a parameter. The operands for other types are dropped.
        ///
        /// - Parameter context: the type of the nodes that the operands will be evaluated on, if it is known.
        static func compile(_ text: String, for type: String, on context: TypeDefinition?)
            throws(FHIRPathError) -> [Path]
        {
            var paths: [Path] = []
            for operand in operands(of: text) {
                if let root = root(of: operand), root.name != type { continue }
                var (text, referenceType) = (lenient(operand), String?.none)
                if let filter = text.firstRange(of: ".where(resolve() is "), text.hasSuffix(")"),
                    text[filter.upperBound...].dropLast().allSatisfy(\.isLetter)
                {
                    referenceType = String(text[filter.upperBound...].dropLast())
                    text = String(text[..<filter.lowerBound])
                }
                let expression = try FHIRPathExpression(text)
                paths.append(
                    Path(
                        text: text, expression: expression,
                        direct: context.flatMap { DirectPath(expression, on: $0) },
                        referenceType: referenceType,
                        elementTypes: elementTypes(at: text, in: type),
                        requiredBinding: element(at: text, in: type)?.requiredBinding,
                        singleElement: singleElement(text, in: type)))
            }
            return paths
        }

        /// The resource type with which an operand starts.
        static func root(of operand: String) -> TypeDefinition? {
            Schema.r4.resourceType(named: String(operand.drop { $0 == "(" }.prefix { $0.isLetter }))
        }

        private static func singleElement(_ text: String, in type: String) -> String? {
            var names = text.split(separator: ".")
            if let last = names.last, last.hasPrefix("ofType("),
                last.dropFirst("ofType(".count).dropLast().allSatisfy(\.isLetter)
            {
                names.removeLast()
            }
            let path = names.joined(separator: ".")
            return isSingle(path, in: type) ? path : nil
        }

        private static func isSingle(_ path: String, in type: String) -> Bool {
            guard let dot = path.lastIndex(of: ".") else { return path == type }
            return element(at: path, in: type)?.isRepeating == false
                && isSingle(String(path[..<dot]), in: type)
        }

        private static func element(at path: String, in type: String) -> ElementDefinition? {
            guard let dot = path.lastIndex(of: ".") else { return nil }
            let (parent, name) = (String(path[..<dot]), String(path[dot...].dropFirst()))
            let owner =
                parent == type
                ? Schema.r4.resourceType(named: type) : elementTypes(at: parent, in: type)?.first
            return owner?.element(named: name)
        }

        private static func elementTypes(at path: String, in type: String) -> [TypeDefinition]? {
            guard path.hasPrefix(type + "."),
                path.allSatisfy({ $0.isLetter || $0.isNumber || $0 == "." }),
                let root = Schema.r4.resourceType(named: type)
            else { return nil }
            var types = [root]
            for name in path.split(separator: ".").dropFirst().map(String.init) {
                // The schema does not list the children of a contained resource or a primitive.
                if types.contains(where: { $0.isAbstract || $0.primitive != nil }) { return nil }
                types = types.flatMap { owner in
                    owner.element(named: name)?.types.map(\.type)
                        ?? owner.property(named: name).map { [$0.type] } ?? []
                }
            }
            return types
        }

        /// Splits at each `|` outside parentheses and quotes.
        static func operands(of text: String) -> [String] {
            var (depth, isQuoted, isEscaped) = (0, false, false)
            let parts = text.split(omittingEmptySubsequences: false) { character in
                if character == "'", !isEscaped { isQuoted.toggle() }
                isEscaped = character == "\\" && !isEscaped
                if !isQuoted { depth += character == "(" ? 1 : character == ")" ? -1 : 0 }
                return character == "|" && depth == 0 && !isQuoted
            }
            return parts.map { part in
                var trimmed = part.drop(while: \.isWhitespace)
                while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
                return String(trimmed)
            }
        }

        /// R4 applies `as` to collections, which FHIRPath forbids; it means `ofType`.
        static func lenient(_ operand: String) -> String {
            var text = operand.replacing(".as(DateTime)", with: ".as(dateTime)").replacing(
                ".as(", with: ".ofType(")
            if text.hasPrefix("("), let cast = text.firstRange(of: " as "),
                !text.dropFirst()[..<cast.lowerBound].contains(where: { " (".contains($0) })
            {
                text = text.dropFirst()[..<cast.lowerBound] + ".ofType(" + text[cast.upperBound...]
            }
            return text
        }
    }
}

extension TypeDefinition {
    /// Whether other resources refer to one of this type by its `url` and `version`.
    var isCanonical: Bool { element(named: "url") != nil && element(named: "publisher") != nil }
}

/// The definition of a parameter for one type, before it is compiled.
struct ParameterSpec: Hashable, Sendable {
    struct Component: Hashable, Sendable {
        var kind: Parameter.Kind
        var expression: String
    }

    var type: String
    var code: String
    var kind: Parameter.Kind
    var url: String
    var expression: String
    var targets: [String] = []
    var components: [Component] = []
    var isPhonetic = false
    /// It does not affect the terms, so `json` and `digest` leave it out.
    var isUnique = false
    /// `SearchParameter.base`, which they leave out too.
    var bases: [String] = []

    var json: JSONValue {
        [
            "type": .string(type), "code": .string(code), "kind": .string(kind.rawValue),
            "url": .string(url),
            "expression": .string(expression), "targets": .array(targets.map { .string($0) }),
            "components": .array(
                components.map { [.string($0.kind.rawValue), .string($0.expression)] }),
            "phonetic": .bool(isPhonetic),
        ]
    }

    /// Changes with any part of the definition.
    var digest: UInt64 { fingerprint(json.serialized()) }
}

extension ParameterSpec {
    /// Reads what `json` wrote.
    init?(_ json: JSONValue) {
        guard let type = json["type"]?.string, let code = json["code"]?.string,
            let kind = json["kind"]?.string.flatMap(Parameter.Kind.init),
            let url = json["url"]?.string,
            let expression = json["expression"]?.string
        else { return nil }
        self.init(type: type, code: code, kind: kind, url: url, expression: expression)
        targets = json["targets"]?.array?.compactMap(\.string) ?? []
        isPhonetic = json["phonetic"] == true
        for pair in json["components"]?.array ?? [] {
            guard let kind = pair.array?.first?.string.flatMap(Parameter.Kind.init),
                let expression = pair.array?.last?.string
            else { return nil }
            components.append(Component(kind: kind, expression: expression))
        }
    }
}

/// FNV-1a. It names definitions, and is not a defence against forgery.
package func fingerprint(_ bytes: some Sequence<UInt8>) -> UInt64 {
    bytes.reduce(0xCBF2_9CE4_8422_2325) { ($0 ^ UInt64($1)) &* 0x0000_0100_0000_01B3 }
}
