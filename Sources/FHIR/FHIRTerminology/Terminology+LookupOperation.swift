import JSON

extension Terminology {
    /// `CodeSystem/$lookup`. Returns a Parameters resource. Without a `property` parameter it has
    /// the definition, the designations and all properties.
    package func lookupOperation(_ parameters: OperationParameters) throws -> JSONValue {
        try parameters.allow(
            only: ["code", "system", "version", "coding", "property"], in: "$lookup")
        let coding = try parameters.codings(version: "version")[0]
        guard let url = coding.system else {
            throw OperationParameters.invalid("system", "given with the code")
        }
        let (system, concept) = try lookup(system: url, version: coding.version, code: coding.code)
        let wanted = try parameters.strings("property")
        func isWanted(_ name: String) -> Bool {
            wanted.isEmpty || wanted.contains(name) || wanted.contains("*")
        }

        var output: [JSONValue?] = [
            .parameter("name", "valueString", .string(system.name ?? url)),
            .parameter("version", "valueString", system.version.json),
            .parameter("display", "valueString", .string(concept.display ?? concept.code)),
        ]
        for entry in concept.designations
        where isWanted("designation") || isWanted("lang." + (entry["language"]?.string ?? "")) {
            output.append(
                .parameter(
                    "designation",
                    parts: [
                        .parameter("language", "valueCode", entry["language"]),
                        .parameter("use", "valueCoding", entry["use"]),
                        .parameter("value", "valueString", entry["value"]),
                    ]))
        }
        func add(_ code: String, _ type: String, _ value: JSONValue?) {
            guard isWanted(code), value != nil else { return }
            let name = JSONValue.parameter("code", "valueCode", .string(code))
            output.append(.parameter("property", parts: [name, .parameter("value", type, value)]))
        }
        add("definition", "valueString", concept.definition.json)
        add("inactive", "valueBoolean", .bool(concept.isInactive))
        for code in concept.parents { add("parent", "valueCode", .string(code)) }
        for code in concept.children { add("child", "valueCode", .string(code)) }
        for entry in concept.properties {
            guard let code = entry["code"]?.string, let value = entry.choice("value"),
                !["parent", "child", "inactive"].contains(code)
            else { continue }
            add(code, value.name, value.value)
        }
        return .parameters(output)
    }
}

extension JSONValue {
    static func parameters(_ entries: [JSONValue?]) -> JSONValue {
        ["resourceType": "Parameters", "parameter": .array(entries.compactMap { $0 })]
    }

    static func parameter(_ name: String, _ type: String, _ value: JSONValue?) -> JSONValue? {
        value.map { ["name": .string(name), type: $0] }
    }

    static func parameter(_ name: String, parts: [JSONValue?]) -> JSONValue? {
        parameter(name, "part", .array(parts.compactMap { $0 }))
    }
}
