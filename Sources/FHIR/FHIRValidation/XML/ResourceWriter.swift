import FHIRSchema
import JSON

/// Writes the JSON of a resource as XML, with the elements in the order of their definitions.
/// It keeps its own stack and does not recurse.
struct ResourceWriter {
    /// The JSON members `name` and `_name` of one property.
    private struct Field {
        let property: Property
        var value = JSONValue.null
        var companion = JSONValue.null

        var order: (Int, Int) { (property.element.position, property.choice) }
    }

    private enum Work {
        case field(Field)
        /// One occurrence of a field, with its index if the JSON has an array.
        case element(Field, index: Int?)
        case endTag(String)
        /// Removes the last step of `path`.
        case leaveField
    }

    private let isPretty: Bool
    /// The last entry is done first.
    private var pending: [Work] = []
    private(set) var output = XMLOutput()
    private var path: [PathStep] = []
    private var level = 0
    private var isInStartTag = false

    init(isPretty: Bool) { self.isPretty = isPretty }

    mutating func writeDocument(_ resource: JSONValue) throws(FHIRXMLError) {
        output.append(markup: #"<?xml version="1.0" encoding="UTF-8"?>"#)
        try startResource(resource)
        while let work = pending.popLast() {
            switch work {
            case .field(let field): try enter(field)
            case .element(let item, let index):
                path[path.count - 1].index = index
                try startElement(item.property, item.value, companion: item.companion)
            case .endTag(let name): end(name)
            case .leaveField: path.removeLast()
            }
        }
        if isPretty { output.append(markup: "\n") }
    }

    private mutating func startResource(_ resource: JSONValue) throws(FHIRXMLError) {
        guard let object = resource.object, let name = object["resourceType"]?.string else {
            throw failure("a resource must be an object with a 'resourceType'")
        }
        guard let type = Schema.r4.resourceType(named: name) else {
            throw failure("unknown resource type \(quoted(name))")
        }
        start(type.name)
        if path.isEmpty {
            path.append(PathStep(name: type.name))
            output.append(attribute: "xmlns", FHIRXML.namespace)
        }
        try startContent(object, of: type)
    }

    /// Writes the attributes of the element that was just started, and schedules its children.
    private mutating func startContent(
        _ object: JSONObject, of type: TypeDefinition, value: JSONValue = .null
    ) throws(FHIRXMLError) {
        guard path.count <= JSONParser.depthMax else {
            throw failure(
                "elements are nested deeper than \(JSONParser.depthMax) levels", .tooCostly)
        }
        let fields = try fields(of: object, type: type)
        for field in fields where field.property.element.isXMLAttribute {
            path.append(PathStep(name: field.property.name))
            try writeAttribute(field.property.name, field.value)
            path.removeLast()
        }
        try writeAttribute("value", value)
        for field in fields.reversed() where !field.property.element.isXMLAttribute {
            pending.append(.field(field))
        }
    }

    private func fields(of object: JSONObject, type: TypeDefinition) throws(FHIRXMLError) -> [Field]
    {
        var fields: [Field] = []
        for member in object.members where type.kind != .resource || member.name != "resourceType" {
            let isCompanion = member.name.utf8.first == UInt8(ascii: "_")
            let name =
                isCompanion
                ? String(decoding: member.name.utf8.dropFirst(), as: UTF8.self) : member.name
            guard let property = type.property(named: name),
                !isCompanion || Self.allowsCompanion(property)
            else { throw failure("unknown element \(quoted(member.name))") }
            let field = Field(property: property)
            let at = fields.lastIndex { $0.order <= field.order }
            let index: Int
            if let at, fields[at].order == field.order {
                index = at
            } else {
                index = at.map { $0 + 1 } ?? 0
                fields.insert(field, at: index)
            }
            if isCompanion {
                fields[index].companion = member.value
            } else {
                fields[index].value = member.value
            }
        }
        return fields
    }

    private static func allowsCompanion(_ property: Property) -> Bool {
        property.type.kind == .primitive && property.type.primitive != .xhtml
            && !property.element.isXMLAttribute
    }

    private mutating func enter(_ field: Field) throws(FHIRXMLError) {
        let values = field.value == .null ? [] : field.value.array ?? [field.value]
        let companions = field.companion == .null ? [] : field.companion.array ?? [field.companion]
        let count = max(values.count, companions.count)
        let arrays = [field.value, field.companion].count { $0.array != nil }
        path.append(PathStep(name: field.property.name))
        if arrays == 1, count > 1, !values.isEmpty, !companions.isEmpty {
            throw failure("the values and their extensions must both be arrays")
        }
        pending.append(.leaveField)
        for index in (0..<count).reversed() {
            let item = Field(
                property: field.property, value: index < values.count ? values[index] : .null,
                companion: index < companions.count ? companions[index] : .null)
            pending.append(.element(item, index: arrays > 0 ? index : nil))
        }
    }

    private mutating func startElement(
        _ property: Property, _ value: JSONValue, companion: JSONValue
    ) throws(FHIRXMLError) {
        if value == .null, companion == .null { return }
        let type = property.type
        if type.primitive == .xhtml { return try writeNarrative(value) }
        start(property.name)
        if type.kind == .resource {
            try startResource(value)
        } else if type.kind == .primitive {
            guard let object = companion == .null ? JSONObject() : companion.object else {
                throw failure("'_\(property.name)' must hold an object")
            }
            try startContent(object, of: type, value: value)
        } else {
            guard let object = value.object else {
                throw failure("a \(type.code) must be an object")
            }
            try startContent(object, of: type)
        }
    }

    private mutating func writeNarrative(_ value: JSONValue) throws(FHIRXMLError) {
        guard let text = value.string else { throw failure("the narrative must be a string") }
        let element = try XHTML.element(from: text, path: path)
        beginLine()
        output.bytes += element
    }

    private mutating func writeAttribute(_ name: String, _ value: JSONValue) throws(FHIRXMLError) {
        switch value {
        case .null: break
        case .bool(let flag): output.append(attribute: name, flag ? "true" : "false")
        case .number(let text), .string(let text):
            guard XMLOutput.canHold(text) else {
                throw failure("the value has a character that XML does not allow")
            }
            output.append(attribute: name, text)
        case .array, .object: throw failure("a primitive value cannot be an object or an array")
        }
    }

    private mutating func start(_ name: String) {
        beginLine()
        output.append(markup: "<")
        output.append(markup: name)
        isInStartTag = true
        level += 1
        pending.append(.endTag(name))
    }

    private mutating func end(_ name: String) {
        level -= 1
        if isInStartTag {
            output.append(markup: "/>")
            isInStartTag = false
        } else {
            beginLine()
            output.append(markup: "</\(name)>")
        }
    }

    private mutating func beginLine() {
        if isInStartTag { output.append(markup: ">") }
        isInStartTag = false
        guard isPretty else { return }
        output.append(markup: "\n")
        output.bytes += repeatElement(UInt8(ascii: " "), count: 2 * level)
    }

    private func failure(_ message: String, _ kind: FHIRXMLError.Kind = .unwritable) -> FHIRXMLError
    {
        FHIRXMLError(kind, message, path: path)
    }
}
