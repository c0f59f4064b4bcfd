import JSON

/// An OpenAPI 3.0 Schema Object, with the named schemas that it refers to.
package struct Schema: Sendable {
    package private(set) var json: JSONValue
    package private(set) var components: [String: JSONValue] = [:]

    private init(_ members: KeyValuePairs<String, JSONValue>, parts: [Schema] = []) {
        json = .object(JSONObject(members))
        for part in parts { components.merge(part.components) { first, _ in first } }
    }

    package static let any = Schema([:])
    package static let string = Schema(["type": "string"])
    package static let boolean = Schema(["type": "boolean"])
    package static let number = Schema(["type": "number"])
    package static let integer = Schema(["type": "integer"])
    package static let date = string.with("format", "date")
    package static let uuid = string.with("format", "uuid")
    package static let nhsNumber = pattern("^[0-9]{10}$")
    package static let odsCode = pattern("^[A-Z0-9]{3,10}$")
    package static let identifier = object(["system": string, "value": string])
    package static let coding = object(["system": string, "code": string, "display": string])
    package static let concept = object(["coding": list(coding)])

    package static let outcome = resource(
        "OperationOutcome",
        [
            "issue": list(
                object(
                    [
                        "severity": code(["fatal", "error", "warning", "information"]),
                        "code": string, "details": concept, "diagnostics": string,
                    ], required: ["severity", "code"]))
        ], required: ["issue"]
    ).named("OperationOutcome")

    package static func pattern(_ expression: String) -> Schema {
        string.with("pattern", .string(expression))
    }

    package static func code(_ codes: [String]) -> Schema {
        string.with("enum", .array(codes.map(JSONValue.string)))
    }

    package static func integer(_ range: ClosedRange<Int>) -> Schema {
        integer.with("minimum", range.lowerBound).with("maximum", range.upperBound)
    }

    package static func list(_ item: Schema, _ counts: ClosedRange<Int> = 0...Int.max) -> Schema {
        var list = Schema(["type": "array", "items": item.json], parts: [item])
        if counts.lowerBound > 0 { list = list.with("minItems", counts.lowerBound) }
        return counts.upperBound < .max ? list.with("maxItems", counts.upperBound) : list
    }

    /// It may have other members too.
    package static func object(_ members: KeyValuePairs<String, Schema>, required: [String] = [])
        -> Schema
    {
        object(members: Array(members), required: required)
    }

    /// A FHIR resource, which may have other elements too.
    package static func resource(
        _ type: String, _ members: KeyValuePairs<String, Schema> = [:], required: [String] = []
    ) -> Schema {
        object(
            members: [("resourceType", code([type]))] + Array(members),
            required: ["resourceType"] + required)
    }

    /// A Bundle whose entries hold `resource`.
    package static func bundle(_ type: String, of resource: Schema) -> Schema {
        let entry = object(["fullUrl": string, "resource": resource], required: ["resource"])
        return .resource(
            "Bundle", ["type": code([type]), "total": integer, "entry": list(entry)],
            required: ["type"])
    }

    package static func anyOf(_ choices: [Schema]) -> Schema {
        choices.count == 1
            ? choices[0] : Schema(["anyOf": .array(choices.map(\.json))], parts: choices)
    }

    /// A reference to this schema, which the document lists once. A name must stand for one schema in an API.
    package func named(_ name: String) -> Schema {
        var reference = Schema(["$ref": .string("#/components/schemas/" + name)], parts: [self])
        reference.components[name] = json
        return reference
    }

    /// Call it before `named`, because OpenAPI 3.0 ignores the siblings of a reference.
    package func described(_ text: String) -> Schema { with("description", .string(text)) }

    package static func object(members: [(key: String, value: Schema)], required: [String])
        -> Schema
    {
        let properties = JSONObject(members.map { JSONObject.Member($0.key, $0.value.json) })
        var object = Schema(
            ["type": "object", "properties": .object(properties)], parts: members.map(\.value))
        object.json = object.json.with("required", items: required.map(JSONValue.string))
        return object
    }

    func with(_ keyword: String, _ value: JSONValue) -> Schema {
        var schema = self
        schema.json = json.with(keyword, value)
        return schema
    }

    func with(_ keyword: String, _ value: Int) -> Schema { with(keyword, .number("\(value)")) }
}
