import JSON

/// The part of a resource that a client asks for (R4 "Search", sections "Summary" and "Elements").
package enum Subset: Equatable, Sendable {
    /// `_summary=true`: summary, mandatory and modifier elements, at every level.
    case summary
    /// `_summary=text`: the narrative and the mandatory top-level elements.
    case text
    /// `_summary=data`: everything except the narrative.
    case data
    /// `_elements`: these top-level elements, and the mandatory and modifier ones. A choice has
    /// its base name (`value`), or the name of one type (`valueQuantity`) to select only that type.
    case elements([String])
}

extension Schema {
    /// Removes the elements outside the subset and adds the tag `SUBSETTED`. `id` and `meta` are
    /// always kept. A value that is not a resource of a known type is returned unchanged.
    package func subset(_ resource: JSONValue, _ subset: Subset) -> JSONValue {
        guard let object = resource.object,
            let type = object["resourceType"]?.string.flatMap(resourceType(named:))
        else { return resource }
        let members = object.members.compactMap { member -> JSONObject.Member? in
            if ["resourceType", "id", "_id", "meta"].contains(member.name) { return member }
            guard let property = type.property(ofMember: member.name) else {
                return subset == .data ? member : nil
            }
            let element = property.element
            let isNarrative = element.path == "DomainResource.text"
            switch subset {
            case .summary: return summary(of: member, in: type)
            case .text: return isNarrative || element.isRequired ? member : nil
            case .data: return isNarrative ? nil : member
            case .elements(let names):
                let isListed = names.contains(element.name) || names.contains(property.name)
                return isListed || element.isRequired || element.isModifier ? member : nil
            }
        }
        return .object(Self.tagged(JSONObject(members)))
    }

    /// The names that `Subset.elements` would not recognize; all of them for an unknown type.
    package func unknownElements(_ names: [String], of type: String) -> [String] {
        let type = self.type(named: type)
        return names.filter { type?.element(named: $0) == nil && type?.property(named: $0) == nil }
    }

    /// R4 does not flag every modifier as a summary element, but a summary without
    /// `modifierExtension` could state the opposite of the resource.
    private func summary(
        of member: JSONObject.Member, in type: TypeDefinition
    ) -> JSONObject.Member? {
        guard let property = type.property(ofMember: member.name),
            case let flags = property.element,
            flags.isSummary || flags.isRequired || flags.isModifier
        else { return nil }
        if property.type.kind == .primitive || property.type.name == "Extension" { return member }
        return summary(of: member.value, as: property.type).map { .init(member.name, $0) }
    }

    /// nil if nothing is left, because FHIR does not allow empty objects or arrays.
    private func summary(of value: JSONValue, as type: TypeDefinition) -> JSONValue? {
        switch value {
        case .array(let items):
            let kept = items.compactMap { summary(of: $0, as: type) }
            return kept.isEmpty ? nil : .array(kept)
        case .object(let object):
            if type.kind == .resource { return subset(value, .summary) }
            let kept = object.members.compactMap { summary(of: $0, in: type) }
            return kept.isEmpty ? nil : .object(JSONObject(kept))
        default: return value
        }
    }

    private static func tagged(_ resource: JSONObject) -> JSONObject {
        let system: JSONValue = "http://terminology.hl7.org/CodeSystem/v3-ObservationValue"
        let code: JSONValue = "SUBSETTED"
        var meta = resource["meta"]?.object ?? JSONObject()
        let tags = meta["tag"].map { $0.array ?? [$0] } ?? []
        if tags.contains(where: { $0["system"] == system && $0["code"] == code }) {
            return resource
        }
        meta["tag"] = .array(tags + [["system": system, "code": code, "display": "subsetted"]])
        var result = resource
        result.set("meta", to: .object(meta), after: result["id"] == nil ? "resourceType" : "id")
        return result
    }
}

extension TypeDefinition {
    /// The property for both `name` and its companion `_name`.
    fileprivate func property(ofMember name: String) -> Property? {
        property(named: name.hasPrefix("_") ? String(name.dropFirst()) : name)
    }
}
