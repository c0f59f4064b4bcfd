import FHIRSchema
import JSON

/// Rewrites the invalid FHIR that suppliers' systems send, where it has only one meaning: a number or Boolean in
/// quotes, a member that is null or an empty list, and `urn:uuid:` before the id of a contained resource.
///
/// Valid FHIR stays as it is, and so does every other fault, which validation then reports.
enum LenientJSON {
    private static let urn = "urn:uuid:"

    static func corrected(_ resource: JSONValue) -> JSONValue {
        correction(of: resource) ?? resource
    }

    // The corrections are nil for a value that needs none, so that a valid message is not copied.

    private static func correction(of resource: JSONValue) -> JSONValue? {
        guard let object = resource.object, let name = object["resourceType"]?.string,
            let type = FHIRSchema.Schema.r4.resourceType(named: name)
        else { return nil }
        return correction(of: object, as: type)
    }

    private static func correction(of object: JSONObject, as type: TypeDefinition) -> JSONValue? {
        let members: [JSONObject.Member] = object.members
        var changed: [JSONObject.Member]?
        for index in members.indices {
            var (isDropped, value): (Bool, JSONValue?) = (false, nil)
            if mayNeedCorrection(members[index].value),
                let property = type.property(named: members[index].name)
            {
                switch members[index].value {
                case .null: isDropped = true
                case .array(let items):
                    (isDropped, value) = (items.isEmpty, correction(of: items, property))
                default: value = correction(of: members[index].value, property)
                }
            }
            if changed == nil, isDropped || value != nil { changed = Array(members[..<index]) }
            if !isDropped {
                changed?.append(.init(members[index].name, value ?? members[index].value))
            }
        }
        return changed.map { .object(JSONObject($0)) }
    }

    /// Most strings show by their first byte that they are neither a number, a Boolean nor a URN.
    private static func mayNeedCorrection(_ value: JSONValue) -> Bool {
        guard case .string(let text) = value, let first = text.utf8.first else { return true }
        return (first | 0x20) &- 0x61 >= 26 || first == UInt8(ascii: "t")
            || first == UInt8(ascii: "f") || first == UInt8(ascii: "u")
    }

    private static func correction(of items: [JSONValue], _ property: Property) -> JSONValue? {
        var changed: [JSONValue]?
        for index in items.indices {
            guard let item = correction(of: items[index], property) else { continue }
            if changed == nil { changed = items }
            changed?[index] = item
        }
        return changed.map { .array($0) }
    }

    private static func correction(of value: JSONValue, _ property: Property) -> JSONValue? {
        if let object = value.object {
            let type: TypeDefinition = property.type
            return type.kind == .resource ? correction(of: value) : correction(of: object, as: type)
        }
        guard let text = value.string, let kind = property.primitive?.jsonKind else { return nil }
        switch kind {
        case .boolean: return text == "true" || text == "false" ? .bool(text == "true") : nil
        case .number:
            guard case .number(let digits)? = try? JSONParser.parse(Array(text.utf8)) else {
                return nil
            }
            return .number(digits)
        case .string:
            let path = property.element.path
            guard sameScalars(path, "Resource.id") || sameScalars(path, "Reference.reference")
            else { return nil }
            let mark = path == "Resource.id" ? "" : "#"
            guard text.hasPrefix(mark + urn) else { return nil }
            let id = String(text.dropFirst(mark.count + urn.count))
            return id.isUUID ? .string(mark + id) : nil
        }
    }
}
