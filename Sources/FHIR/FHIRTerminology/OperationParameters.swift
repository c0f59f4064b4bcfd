import JSON

/// The inputs of an operation, as names with JSON values. Values from a query are all strings.
package struct OperationParameters: Sendable {
    private let entries: [(name: String, value: JSONValue)]

    package init(_ entries: [(name: String, value: JSONValue)]) { self.entries = entries }

    func allow(only names: [String], in operation: String) throws(TerminologyError) {
        guard let other = entries.first(where: { !names.contains($0.name) }) else { return }
        throw TerminologyError(
            .notSupported,
            "\(operation) does not support the parameter '\(other.name)' here. "
                + "It supports \(names.joined(separator: ", ")).")
    }

    func value(_ name: String) throws(TerminologyError) -> JSONValue? {
        let values = entries.filter { $0.name == name }
        guard values.count <= 1 else { throw Self.invalid(name, "given only once") }
        return values.first?.value
    }

    func strings(_ name: String) throws(TerminologyError) -> [String] {
        try entries.filter { $0.name == name }.map { entry throws(TerminologyError) in
            guard let text = entry.value.string else { throw Self.invalid(name, "a string") }
            return text
        }
    }

    func string(_ name: String) throws(TerminologyError) -> String? {
        try value(name) == nil ? nil : strings(name).first
    }

    func count(_ name: String) throws(TerminologyError) -> Int? {
        guard let value = try value(name) else { return nil }
        switch value {
        case .string(let text), .number(let text):
            if let number = Int32(text), number >= 0 { return Int(number) }
        default: break
        }
        throw Self.invalid(name, "an integer from 0 to \(Int32.max)")
    }

    func flag(_ name: String) throws(TerminologyError) -> Bool? {
        guard let value = try value(name) else { return nil }
        if value == true || value == "true" { return true }
        if value == false || value == "false" { return false }
        throw Self.invalid(name, "true or false")
    }

    func resource(_ name: String, type: String) throws(TerminologyError) -> JSONValue? {
        guard let value = try value(name) else { return nil }
        guard value["resourceType"]?.string == type else {
            throw Self.invalid(name, "a \(type) resource")
        }
        return value
    }

    /// The `url` parameter, with the version from itself or from another parameter.
    func canonical(version name: String) throws(TerminologyError) -> Canonical? {
        guard var canonical = try string("url").map(Canonical.init) else { return nil }
        if let version = try string(name) {
            guard canonical.version ?? version == version else {
                throw Self.invalid(name, "the same as the version in 'url'")
            }
            canonical.version = version
        }
        return canonical
    }

    /// The codes to examine, from exactly one of `code`, `coding` and `codeableConcept`.
    func codings(version name: String) throws(TerminologyError) -> [InputCoding] {
        let (code, coding) = (try string("code"), try value("coding"))
        let concept = try value("codeableConcept")
        guard [code != nil, coding != nil, concept != nil].count(where: { $0 }) == 1 else {
            throw TerminologyError(
                .invalid, "Give the code exactly once, for example as 'code' or as 'coding'.")
        }
        let (system, version) = (try string("system"), try string(name))
        let display = try string("display")
        if let code {
            return [InputCoding(system: system, version: version, code: code, display: display)]
        }
        let values = concept?.items("coding") ?? coding.map { [$0] } ?? []
        guard !values.isEmpty else { throw Self.invalid("codeableConcept", "one with a coding") }
        guard values.count <= TerminologyLimits.codingsMax else {
            throw TerminologyError(
                .tooCostly, "A request can have at most \(TerminologyLimits.codingsMax) codings.")
        }
        return try values.map { value throws(TerminologyError) in
            guard var result = InputCoding(value) else {
                throw Self.invalid("coding", "a Coding with a code, or 'system|code'")
            }
            func merge(_ a: String?, _ b: String?, _ name: String) throws(TerminologyError)
                -> String?
            {
                if let a, let b, a != b { throw Self.invalid(name, "the same as in the coding") }
                return a ?? b
            }
            result.system = try merge(result.system, system, "system")
            result.version = try merge(result.version, version, name)
            result.display = try merge(result.display, display, "display")
            return result
        }
    }

    static func invalid(_ name: String, _ expectation: String) -> TerminologyError {
        TerminologyError(.invalid, "The parameter '\(name)' must be \(expectation).")
    }
}

struct InputCoding {
    var system: String?
    var version: String?
    var code: String
    var display: String?

    var label: String { "'\(system.map { $0 + "|" } ?? "")\(code)'" }
}

extension InputCoding {
    /// Reads a Coding, or `system|code` from a query.
    init?(_ value: JSONValue) {
        if let token = value.string.map(Canonical.init) {
            guard let code = token.version else { return nil }
            self.init(system: token.url, code: code)
        } else {
            guard let code = value["code"]?.string else { return nil }
            self.init(
                system: value["system"]?.string, version: value["version"]?.string, code: code,
                display: value["display"]?.string)
        }
    }
}
