import FHIRSchema
import JSON

/// One occurrence of an element. JSON splits a primitive between `name` and `_name`.
struct ElementItem: Sendable {
    var value = JSONValue.null
    /// The id and extensions of a primitive.
    var companion = JSONValue.null
}

/// All occurrences of one property in one element, for editing.
struct ElementList {
    let owner: FHIRNode
    let property: Property
    var items: [ElementItem]

    /// The list that contains the node; nil for the root.
    init?(around node: FHIRNode) {
        guard let owner = node.parent, let property = node.property else { return nil }
        self.owner = owner
        self.property = property
        items = owner.members.items(of: property)
    }

    /// The root resource with this list in it.
    /// - Parameter replacement: the new property, if a choice has changed its type.
    func resource(as replacement: Property? = nil) -> JSONValue {
        var members = owner.members
        if let replacement, replacement.name != property.name {
            members.setItems([], of: property)
            members.setItems(members.items(of: replacement) + items, of: replacement)
        } else {
            members.setItems(items, of: property)
        }
        return owner.resource(withMembers: members)
    }
}

extension FHIRNode {
    /// The JSON object that holds this node's children.
    var members: JSONObject {
        (type.kind == .primitive ? primitiveElement : json.object) ?? JSONObject()
    }

    /// The number of JSON objects and arrays around this node's children.
    var jsonDepth: Int {
        lineage.reduce(0) { $0 + ($1.property?.element.isRepeating == true ? 2 : 1) }
    }

    /// The root resource after this node's children are replaced. Elements that become empty are
    /// removed, from the inside out.
    func resource(withMembers newMembers: JSONObject) -> JSONValue {
        var (node, members) = (self, newMembers)
        while let list = ElementList(around: node) {
            var items = list.items
            let index = node.index ?? 0
            let object = members.members.isEmpty ? JSONValue.null : .object(members)
            if node.type.kind == .primitive {
                items[index].companion = object
            } else {
                items[index].value = object
            }
            if object == .null, items[index].value == .null { items.remove(at: index) }
            members = list.owner.members
            members.setItems(items, of: list.property)
            node = list.owner
        }
        return .object(members)
    }
}

extension JSONObject {
    func items(of property: Property) -> [ElementItem] {
        let values = self[property.name].map { $0.array ?? [$0] } ?? []
        let companions = self["_" + property.name].map { $0.array ?? [$0] } ?? []
        return (0..<max(values.count, companions.count)).map {
            ElementItem(
                value: $0 < values.count ? values[$0] : .null,
                companion: $0 < companions.count ? companions[$0] : .null)
        }
    }

    /// Writes `name` and `_name`, aligned with nulls, and omits either one if it has only nulls.
    mutating func setItems(_ items: [ElementItem], of property: Property) {
        func json(_ column: [JSONValue]) -> JSONValue? {
            if column.allSatisfy({ $0 == .null }) { return nil }
            return property.element.isRepeating || column.count > 1 ? .array(column) : column[0]
        }
        self[property.name] = json(items.map(\.value))
        self["_" + property.name] = json(items.map(\.companion))
    }
}

extension Property {
    /// Whether the element can have an id and extensions.
    var isExtensible: Bool { !element.isXMLAttribute && type.primitive != .xhtml }
}
