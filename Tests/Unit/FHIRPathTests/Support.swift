import FHIRPath
import FHIRSchema
import Foundation
import FoundationXML
import JSON
import Testing

func resource(_ json: String) throws -> FHIRNode {
    try #require(FHIRNode(resource: try JSONParser.parse(json.utf8)))
}

func render(_ item: FHIRPathValue) -> String {
    switch item.operand {
    case .quantity(let quantity): quantity.description
    default: item.json.string ?? String(decoding: item.json.serialized(), as: UTF8.self)
    }
}

/// The items separated by commas, `{}` for none, or `<kind> error`.
func outcome(
    _ text: String, on node: FHIRNode? = nil, in environment: FHIRPathEnvironment = .init()
) -> String {
    do {
        let items = try FHIRPathExpression(text).evaluate(on: node, in: environment)
        return items.isEmpty ? "{}" : items.map(render).joined(separator: ", ")
    } catch {
        return "\(error.kind) error"
    }
}

/// Checks lines of the form `expression ==> outcome`.
func expectOutcomes(
    _ table: String, on node: FHIRNode? = nil, in environment: FHIRPathEnvironment = .init(),
    sourceLocation: SourceLocation = #_sourceLocation
) {
    for line in table.split(separator: "\n") {
        let sides = line.components(separatedBy: " ==> ")
        let actual = outcome(sides[0], on: node, in: environment)
        #expect(actual == sides[1], "\(sides[0])", sourceLocation: sourceLocation)
    }
}

/// SplitMix64.
struct TestGenerator: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var value = (state ^ state >> 30) &* 0xBF58_476D_1CE4_E5B9
        value = (value ^ value >> 27) &* 0x94D0_49BB_1331_11EB
        return value ^ value >> 31
    }
}

/// Published test data, if it lies beside the checkout.
enum SharedData {
    static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()
        .deletingLastPathComponent().appendingPathComponent("shared/fhir")

    static var required: ConditionTrait {
        .enabled(
            if: FileManager.default.fileExists(atPath: root.path + "/test-cases"),
            "needs ../shared/fhir")
    }

    static func resource(_ path: String) throws -> FHIRNode {
        guard path.hasSuffix(".xml") else {
            let data = try Data(contentsOf: root.appendingPathComponent(path))
            return try #require(FHIRNode(resource: try JSONParser.parse(data)))
        }
        return try #require(FHIRNode(resource: xml(path).resourceJSON()))
    }

    static func xml(_ path: String) throws -> XMLElement {
        let data = try Data(contentsOf: root.appendingPathComponent(path))
        return try #require(try XMLDocument(data: data).rootElement())
    }
}

extension XMLElement {
    subscript(name: String) -> String? { attributes?.first { $0.name == name }?.stringValue }

    var childElements: [XMLElement] { (children ?? []).compactMap { $0 as? XMLElement } }

    func childElements(_ name: String) -> [XMLElement] { childElements.filter { $0.name == name } }

    /// Converts a resource from FHIR's XML to its JSON.
    fileprivate func resourceJSON() throws -> JSONValue {
        let type = try #require(Schema.r4.resourceType(named: name ?? ""))
        var object = try members(as: type)
        object["resourceType"] = .string(type.name)
        return .object(object)
    }

    private func members(as type: TypeDefinition) throws -> JSONObject {
        var object = JSONObject()
        for name in ["id", "url"] { object[name] = self[name].map { .string($0) } }
        for child in childElements {
            let property = try #require(type.property(named: child.name ?? ""))
            let (value, extra) = try child.json(as: property.type)
            for (name, json) in [(property.name, value), ("_" + property.name, extra)] {
                if property.element.isRepeating {
                    object[name] = .array((object[name]?.array ?? []) + [json])
                } else if json != .null {
                    object[name] = json
                }
            }
        }
        return object
    }

    private func json(as type: TypeDefinition) throws -> (value: JSONValue, extra: JSONValue) {
        if type.kind == .resource { return (try childElements[0].resourceJSON(), .null) }
        if type.primitive == .xhtml { return (.string(xmlString), .null) }
        let object = try members(as: type)
        guard let primitive = type.primitive else { return (.object(object), .null) }
        let extra: JSONValue = object.members.isEmpty ? .null : .object(object)
        guard let text = self["value"] else { return (.null, extra) }
        switch primitive.jsonKind {
        case .boolean: return (.bool(text == "true"), extra)
        case .number: return (.number(text), extra)
        case .string: return (.string(text), extra)
        }
    }
}
