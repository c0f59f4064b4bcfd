import FHIRSchema
import JSON

/// In both methods, `depth` is the number of JSON objects and arrays around the new element's name.
extension PatchValue {
    /// Appends this value to an element of an object.
    /// - Parameter name: an element name, or a choice with its type, such as `valueQuantity`.
    func add(
        named name: String, to object: inout JSONObject, of type: TypeDefinition, depth: Int
    ) throws(PatchError) {
        try Self.add([Part(name: name, value: self)], to: &object, of: type, depth: depth)
    }

    /// Selects the property that can hold this value, and builds the JSON for it.
    /// - Parameter candidates: properties of one element.
    func item(
        for candidates: [Property], depth: Int
    ) throws(PatchError) -> (property: Property, item: ElementItem) {
        let element = candidates[0].element
        let depth = depth + (element.isRepeating ? 1 : 0)
        try PatchLimits.check(depth: depth)
        let property: Property
        let item: ElementItem
        switch self {
        case .typed(let type, let given):
            guard let found = Self.property(for: type, among: candidates) else {
                let expected = element.isChoice ? "" : "; it has type \(candidates[0].type.code)"
                throw PatchError(
                    .notApplicable, "\(element.path) cannot hold type \(type.name)\(expected)")
            }
            (property, item) = (found, given)
            var budget = PatchBudget()
            try budget.measure(item.value, depth: depth)
            try budget.measure(item.companion, depth: depth)
        case .parts(let parts):
            property = candidates[0]
            guard candidates.count == 1, property.type.kind != .resource else {
                throw PatchError(
                    .notApplicable, "parts do not determine the type of \(element.path)")
            }
            var object = JSONObject()
            try Self.add(parts, to: &object, of: property.type, depth: depth + 1)
            item =
                property.type.kind == .primitive
                ? ElementItem(companion: .object(object)) : ElementItem(value: .object(object))
        }
        guard item.companion == .null || property.isExtensible else {
            throw PatchError(.notApplicable, "\(element.path) cannot have an id or extensions")
        }
        return (property, item)
    }

    private static func add(
        _ parts: [Part], to object: inout JSONObject, of type: TypeDefinition, depth: Int
    ) throws(PatchError) {
        // Collected first, so that each list is written once however many parts it has.
        var lists: [Int: (property: Property, items: [ElementItem])] = [:]
        for part in parts {
            guard
                let candidates = type.element(named: part.name)?.properties
                    ?? type.property(named: part.name).map({ [$0] })
            else {
                throw PatchError(.notApplicable, "\(type.name) has no element \(quoted(part.name))")
            }
            let (property, item) = try part.value.item(for: candidates, depth: depth)
            let element = property.element
            if !element.isRepeating,
                lists[element.position] != nil
                    || element.properties.contains(where: { !object.items(of: $0).isEmpty })
            {
                throw PatchError(
                    .notApplicable, "\(element.path) already exists and cannot repeat; use replace")
            }
            lists[element.position, default: (property, [])].items.append(item)
        }
        for (_, list) in lists.sorted(by: { $0.key < $1.key }) {
            object.setItems(object.items(of: list.property) + list.items, of: list.property)
        }
    }

    /// Prefers the value's own type, then its nearest base type. Where there is only one candidate,
    /// a related type is enough, such as a string for a code: validation checks the value's form.
    private static func property(for type: TypeDefinition, among candidates: [Property])
        -> Property?
    {
        for ancestor in sequence(first: type, next: \.base) {
            let match = candidates.first {
                $0.type.kind != .nested && $0.type.code == ancestor.name
            }
            if let match { return match }
        }
        guard candidates.count == 1, let only = candidates.first else { return nil }
        guard let given = type.primitive, let wanted = only.type.primitive else {
            return only.type.isSubtype(of: type) ? only : nil
        }
        let isRelated =
            given.family == wanted.family || (given.family == .integer && wanted == .decimal)
            // The definitions give Extension.url the type System.String.
            || (given == .string && only.element.isXMLAttribute)
        return isRelated ? only : nil
    }
}

extension PrimitiveType {
    fileprivate var family: PrimitiveType {
        switch self {
        case .code, .id, .markdown, .xhtml: .string
        case .canonical, .oid, .url, .uuid: .uri
        case .positiveInt, .unsignedInt: .integer
        case .date, .instant: .dateTime
        default: self
        }
    }
}
