import FHIRCore
import FHIRSchema
import JSON

/// A resource or element: its JSON, its FHIR type and its location.
///
/// JSON that the schema does not describe is invisible, so invalid resources can be navigated.
package final class FHIRNode: Sendable {
    /// `null` for a primitive that has only an id or extensions.
    package let json: JSONValue
    /// The `_name` object of a primitive, which holds its id and extensions.
    package let primitiveElement: JSONObject?
    /// For a resource, the type that its `resourceType` names.
    package let type: TypeDefinition
    package let parent: FHIRNode?
    /// The element of the parent that holds this node; `name` is its JSON property.
    package let property: Property?
    /// The index in the parent's JSON array; nil if the property is not an array.
    package let index: Int?

    package init(
        _ json: JSONValue, type: TypeDefinition, primitiveElement: JSONObject? = nil,
        parent: FHIRNode? = nil, property: Property? = nil, index: Int? = nil
    ) {
        self.json = json
        self.primitiveElement = primitiveElement
        self.type = type.isAbstract && type.kind == .resource ? Self.type(of: json) ?? type : type
        self.parent = parent
        self.property = property
        self.index = index
    }

    /// Nil unless `resourceType` names an R4 resource type.
    package convenience init?(resource json: JSONValue) {
        guard let type = Self.type(of: json) else { return nil }
        self.init(json, type: type)
    }

    /// A resource with only the type and id that a reference such as `Patient/7/_history/2` names.
    /// As the result of the `resolve` hook, it decides `resolve() is Patient` without a read.
    package static func placeholder(forReference reference: String) -> FHIRNode? {
        ResourceURL(reference).flatMap {
            FHIRNode(resource: ["resourceType": .string($0.type), "id": .string($0.id)])
        }
    }

    private static func type(of json: JSONValue) -> TypeDefinition? {
        json["resourceType"]?.string.flatMap(Schema.r4.resourceType(named:))
    }

    /// The nodes from the outermost one down to this one.
    package var lineage: [FHIRNode] { sequence(first: self, next: \.parent).reversed() }

    /// A FHIRPath expression that selects this node, such as `Patient.name[0].given[1]`.
    package var location: String {
        lineage.map { node in
            let name = node.property?.element.name ?? node.type.name
            return node.index.map { "\(name)[\($0)]" } ?? name
        }.joined(separator: ".")
    }

    /// This node if it is a resource, or else the nearest resource around it.
    package var enclosingResource: FHIRNode? {
        var node: FHIRNode? = self
        while let current = node, current.type.kind != .resource { node = current.parent }
        return node
    }

    /// For a contained resource, its container; otherwise this node.
    var container: FHIRNode {
        guard type.kind == .resource, property?.element.name == "contained" else { return self }
        return parent ?? self
    }

    /// The object whose members are this node's children.
    var object: JSONObject? {
        if case .primitive = type.kind { primitiveElement } else { json.object }
    }

    /// The elements that may have values: one bit for each `ElementDefinition.position`.
    package var presentElements: UInt64 {
        (object?.members ?? []).reduce(0) { present, member in
            let isExtra = member.name.utf8.first == UInt8(ascii: "_")
            let name = isExtra ? String(member.name.dropFirst()) : member.name
            return present | (type.property(named: name).map { 1 << $0.element.position } ?? 0)
        }
    }

    /// The values of an element, by its FHIRPath name.
    package func children(named name: String) -> FHIRPathCollection {
        var result = FHIRPathCollection()
        appendChildren(named: name, to: &result)
        return result
    }

    func appendChildren(named name: String, to result: inout FHIRPathCollection) {
        guard let object else { return }
        if let property = type.property(named: name), !property.element.isChoice {
            append(property, named: name, object[name], in: object, to: &result)
        } else if let element = type.element(named: name) {
            appendChildren(of: element, to: &result)
        }
    }

    /// - Parameter element: nil for the children of all elements, in the order of the JSON.
    func appendChildren(of element: ElementDefinition?, to result: inout FHIRPathCollection) {
        guard let object else { return }
        let initial = element?.name.utf8.first
        for member in object.members {
            let first = member.name.utf8.first
            let isExtra = first == UInt8(ascii: "_")
            guard isExtra || initial == nil || first == initial else { continue }
            let name = isExtra ? String(member.name.dropFirst()) : member.name
            guard let property = type.property(named: name),
                element == nil || property.element === element, !isExtra || object[name] == nil
            else { continue }
            append(property, named: name, isExtra ? nil : member.value, in: object, to: &result)
        }
    }

    private func append(
        _ property: Property, named name: String, _ value: JSONValue?, in object: JSONObject,
        to result: inout FHIRPathCollection
    ) {
        var extra: JSONValue?
        if property.primitive != nil {
            for member in object.members where member.name.utf8.first == UInt8(ascii: "_") {
                if member.name.utf8.dropFirst().elementsEqual(name.utf8) { extra = member.value }
            }
        }
        func add(_ json: JSONValue, _ extra: JSONObject?, _ index: Int?) {
            if case .null = json, extra == nil { return }
            let node = FHIRNode(
                json, type: property.type, primitiveElement: extra, parent: self,
                property: property, index: index)
            result.append(.node(node))
        }
        guard (value ?? extra)?.array != nil else { return add(value ?? .null, extra?.object, nil) }
        let (values, extras) = (value?.array ?? [], extra?.array ?? [])
        for index in 0..<max(values.count, extras.count) {
            add(
                index < values.count ? values[index] : .null,
                index < extras.count ? extras[index].object : nil, index)
        }
    }
}

extension FHIRNode {
    static let ucumSystem = "http://unitsofmeasure.org"
    private static let quantityType = Schema.r4.type(named: "Quantity")!

    /// The System value of a primitive, or of a Quantity that has a value and no comparator:
    /// "<5 mg" is not 5 mg. A primitive that is malformed for its type is a string.
    package var systemValue: FHIRPathValue? {
        guard let primitive = type.primitive else { return quantity.map { .quantity($0) } }
        switch json {
        case .bool(let value): return .boolean(value)
        case .number(let text):
            if primitive != .decimal, let value = Int32(text) { return .integer(value) }
            return ExactDecimal(text).map { .decimal($0) } ?? .string(text)
        case .string(let text):
            let kind: Temporal.Kind
            switch primitive {
            case .date: kind = .date
            case .dateTime, .instant: kind = .dateTime
            case .time: kind = .time
            default: return .string(text)
            }
            return Temporal(text, as: kind).map { .temporal($0) } ?? .string(text)
        case .null, .array, .object: return nil
        }
    }

    var isQuantity: Bool { type.isSubtype(of: Self.quantityType) }

    private var quantity: Quantity? {
        isQuantity && json["comparator"] == nil ? statedQuantity : nil
    }

    /// The value and unit of a Quantity, without its comparator.
    var statedQuantity: Quantity? {
        guard isQuantity, case .number(let text) = json["value"], let value = ExactDecimal(text)
        else { return nil }
        let (system, code) = (json["system"]?.string, json["code"]?.string)
        if system == Self.ucumSystem, let code { return Quantity(value, .ucum(code)) }
        guard let text = code ?? json["unit"]?.string else { return Quantity(value) }
        return Quantity(value, .other(system: system, code: text))
    }
}
