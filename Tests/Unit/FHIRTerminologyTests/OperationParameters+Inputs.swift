import JSON

@testable import FHIRTerminology

extension OperationParameters {
    /// Reads the `value[x]` or `resource` of each parameter.
    init(parameters: [JSONValue]) {
        self.init(
            parameters.map {
                ($0["name"]?.string ?? "", $0.choice("value")?.value ?? $0["resource"] ?? .null)
            })
    }
}

func query(_ text: String) -> OperationParameters {
    OperationParameters(
        text.split(separator: "&").map {
            let parts = $0.split(separator: "=", maxSplits: 1)
            return (String(parts[0]), .string(String(parts[1])))
        })
}

extension Terminology {
    func perform(_ operation: TerminologyOperation, _ parameters: OperationParameters) throws
        -> JSONValue
    {
        try perform(
            operation, parameters, instance: nil, acceptLanguage: nil,
            timestamp: "2024-01-01T00:00:00Z")
    }

    func expansion(_ text: String) throws -> JSONValue {
        try perform(.expand, query(text))["expansion"] ?? .null
    }

    /// The codes of an expansion.
    func codes(_ text: String) throws -> [String] {
        try expansion(text).items("contains").compactMap(\.text)
    }
}

extension JSONValue {
    /// The text of a response's first parameter with this name.
    func output(_ name: String) -> String? {
        items("parameter").first { $0["name"]?.string == name }?.valueText
    }
}
