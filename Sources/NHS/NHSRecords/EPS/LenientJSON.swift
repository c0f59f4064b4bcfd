import FHIRSchema
import JSON

/// Rewrites the invalid FHIR that suppliers' systems send, where it has only one meaning: a number or Boolean in
/// quotes, a member that is null or an empty list, and `urn:uuid:` before the id of a contained resource.
///
/// Valid FHIR stays as it is, and so does every other fault, which validation then reports.
enum LenientJSON {
    private static let urn = "urn:uuid:"

    static func corrected(_ resource: JSONValue) -> JSONValue {
        guard let object = resource.object, let name = object["resourceType"]?.string,
            let type = FHIRSchema.Schema.r4.resourceType(named: name)
        else { return resource }
        return corrected(object, as: type)
    }

    private static func corrected(_ object: JSONObject, as type: TypeDefinition) -> JSONValue {
        let members: [JSONObject.Member] = object.members.compactMap { member in
            guard let property = type.property(named: member.name) else { return member }
            switch member.value {
            case .null: return nil
            case .array(let items):
                return items.isEmpty
                    ? nil : .init(member.name, .array(items.map { corrected($0, of: property) }))
            default: return .init(member.name, corrected(member.value, of: property))
            }
        }
        return .object(JSONObject(members))
    }

    private static func corrected(_ value: JSONValue, of property: Property) -> JSONValue {
        if let object = value.object {
            return property.type.kind == .resource
                ? corrected(value) : corrected(object, as: property.type)
        }
        guard let text = value.string, let kind = property.type.primitive?.jsonKind else {
            return value
        }
        switch kind {
        case .boolean: return text == "true" || text == "false" ? .bool(text == "true") : value
        case .number:
            guard case .number(let digits)? = try? JSONParser.parse(Array(text.utf8)) else {
                return value
            }
            return .number(digits)
        case .string:
            let path = property.element.path
            guard path == "Resource.id" || path == "Reference.reference" else { return value }
            let mark = path == "Resource.id" ? "" : "#"
            guard text.hasPrefix(mark + urn) else { return value }
            let id = String(text.dropFirst(mark.count + urn.count))
            return id.isUUID ? .string(mark + id) : value
        }
    }
}
