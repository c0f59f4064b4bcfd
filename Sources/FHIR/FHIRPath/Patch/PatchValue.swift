import FHIRSchema
import JSON

/// The content of a parameter: a `value[x]`, a resource, or parts that name child elements.
enum PatchValue: Sendable {
    struct Part {
        let name: String
        let value: PatchValue
    }

    case typed(TypeDefinition, ElementItem)
    case parts([Part])

    private static let parameterType = Schema.r4.type(named: "Parameters.parameter")!

    /// - Parameter level: 0 for a parameter, 1 for its parts, and so on.
    init(_ parameter: JSONValue, name: String, level: Int = 0) throws(PatchError) {
        guard level <= PatchLimits.partDepthMax else {
            throw PatchError(
                .tooCostly, "parts are nested deeper than \(PatchLimits.partDepthMax) levels")
        }
        func malformed(_ cause: String) -> PatchError {
            PatchError(.malformed, "\(quoted(name)) \(cause)")
        }
        let object = parameter.object ?? JSONObject()
        var content: Property?
        for member in object.members {
            let base = member.name.hasPrefix("_") ? String(member.name.dropFirst()) : member.name
            if ["name", "id", "extension"].contains(base) { continue }
            guard let property = Self.parameterType.property(named: base),
                !property.element.isModifier,
                base == member.name || property.type.kind == .primitive
            else { throw malformed("cannot have \(quoted(member.name))") }
            guard content == nil || content?.name == base else {
                throw malformed("must have only one of a value, a resource and parts")
            }
            content = property
        }
        guard let content else { throw malformed("needs a value, a resource or parts") }
        let item = ElementItem(
            value: object[content.name] ?? .null, companion: object["_" + content.name] ?? .null)
        if content.name == "part" {
            guard let list = item.value.array, !list.isEmpty else {
                throw malformed("must have its parts in an array that is not empty")
            }
            var parts: [Part] = []
            for part in list {
                guard let name = part["name"]?.string else {
                    throw malformed("has a part without a name")
                }
                parts.append(
                    Part(name: name, value: try PatchValue(part, name: name, level: level + 1)))
            }
            self = .parts(parts)
        } else if content.name == "resource" {
            guard
                let type = item.value["resourceType"]?.string.flatMap(
                    Schema.r4.resourceType(named:))
            else { throw malformed("has a resource of an unknown type") }
            self = .typed(type, item)
        } else {
            guard Self.hasShape(item, of: content.type) else {
                throw malformed("has a '\(content.name)' of the wrong JSON type")
            }
            self = .typed(content.type, item)
        }
    }

    private static func hasShape(_ item: ElementItem, of type: TypeDefinition) -> Bool {
        guard let kind = type.primitive?.jsonKind else { return item.value.object != nil }
        guard item.companion == .null || item.companion.object != nil else { return false }
        switch item.value {
        case .null: return item.companion != .null
        case .bool: return kind == .boolean
        case .number: return kind == .number
        case .string: return kind == .string
        case .array, .object: return false
        }
    }
}
