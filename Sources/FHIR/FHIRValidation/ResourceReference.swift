import FHIRSchema
import JSON

/// An element of type Reference within a resource.
package struct ResourceReference: Equatable, Sendable {
    /// FHIRPath, as in `ValidationIssue.location`.
    package let location: String
    package let value: JSONObject
    /// True within a resource that a Bundle or Parameters holds. Such a reference is resolved in
    /// that context and need not name anything on this server. False within contained resources.
    package let isInEmbeddedResource: Bool

    /// nil for a reference that has only an identifier or a display text.
    package var reference: String? { value["reference"]?.string }
    package var target: ReferenceTarget? { reference.map(ReferenceTarget.init) }

    /// All Reference elements in document order, those in extensions and nested resources included.
    ///
    /// The resource need not be valid: parts that do not fit the schema are skipped, as are parts
    /// deeper than `ResourceValidator.depthMax`.
    package static func all(in resource: JSONValue) -> [ResourceReference] {
        guard let object = resource.object, let type = Schema.r4.resourceType(of: object) else {
            return []
        }
        var collector = Collector()
        collector.path.root = type.name
        collector.visit(object, type: type, isEmbedded: false)
        return collector.found
    }

    private struct Collector {
        var path = ElementPath()
        var found: [ResourceReference] = []

        mutating func visit(_ object: JSONObject, type: TypeDefinition, isEmbedded: Bool) {
            guard path.depth <= ResourceValidator.depthMax else { return }
            if type.name == "Reference" {
                found.append(
                    .init(
                        location: path.location(), value: object, isInEmbeddedResource: isEmbedded))
            }
            for member in object.members where member.value.string == nil {
                let name = member.name.removing(prefix: "_") ?? member.name
                guard let property = type.property(named: name) else { continue }
                path.push(property)
                if let items = member.value.array {
                    for (index, item) in items.enumerated() {
                        path.select(item: index)
                        visit(item, property: property, isEmbedded: isEmbedded)
                    }
                } else {
                    visit(member.value, property: property, isEmbedded: isEmbedded)
                }
                path.pop()
            }
        }

        private mutating func visit(_ value: JSONValue, property: Property, isEmbedded: Bool) {
            guard let object = value.object else { return }
            if property.type.kind != .resource {
                visit(object, type: property.type, isEmbedded: isEmbedded)
            } else if let type = Schema.r4.resourceType(of: object) {
                visit(
                    object, type: type,
                    isEmbedded: isEmbedded || property.element.name != "contained")
            }
        }
    }
}

extension Schema {
    func resourceType(of object: JSONObject) -> TypeDefinition? {
        object["resourceType"]?.string.flatMap(resourceType(named:))
    }
}
