import JSON

/// The inputs of an operation, as names with JSON values. Values from a query are all strings.
package struct OperationParameters: Sendable {
    private(set) var entries: [(name: String, value: JSONValue)]

    package init(_ entries: [(name: String, value: JSONValue)]) { self.entries = entries }

    /// Adds the values of the parameters that it lacks.
    mutating func add(defaults: [(name: String, value: JSONValue)]) {
        let given: [(name: String, value: JSONValue)] = entries
        entries += defaults.prefix(TerminologyLimits.valuesMax).filter { entry in
            !given.contains { $0.name == entry.name }
        }
    }

    func value(_ name: String) throws(TerminologyError) -> JSONValue? {
        var found: JSONValue?
        for entry in entries where entry.name == name {
            guard found == nil else { throw Self.invalid(name, "given only once") }
            found = entry.value
        }
        return found
    }

    func strings(_ name: String) throws(TerminologyError) -> [String] {
        let found: [(name: String, value: JSONValue)] = entries.filter { $0.name == name }
        guard found.count <= TerminologyLimits.valuesMax else {
            throw Self.invalid(name, "given at most \(TerminologyLimits.valuesMax) times")
        }
        return try found.map { entry throws(TerminologyError) in
            guard let text = entry.value.string else { throw Self.invalid(name, "a string") }
            return text
        }
    }

    func string(_ name: String) throws(TerminologyError) -> String? {
        guard let value = try value(name) else { return nil }
        guard let text = value.string else { throw Self.invalid(name, "a string") }
        return text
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

    /// The languages from `displayLanguage`, or else from the first fallback that names some.
    func languages(or fallbacks: String?...) throws(TerminologyError) -> Languages {
        guard let text = try string("displayLanguage") else {
            return fallbacks.lazy.compactMap { $0.flatMap(Languages.init) }.first { $0.text != nil }
                ?? Languages()
        }
        if let languages = Languages(text) { return languages }
        throw TerminologyError(
            .processing, "invalid-display",
            "The displayLanguage '\(text.prefix(100))' is not a list of language tags.")
    }

    /// The codes to examine, from exactly one of a code, a Coding and a CodeableConcept.
    ///
    /// - Parameter names: the names of the parameters for those three, and for the system and its version.
    func codings(
        _ names: (code: String, coding: String, concept: String) = (
            "code", "coding", "codeableConcept"
        ),
        system systemName: String = "system", version versionName: String = "version"
    ) throws(TerminologyError) -> [InputCoding] {
        let (code, coding) = (try string(names.code), try value(names.coding))
        let concept: JSONValue? = try value(names.concept)
        guard [code != nil, coding != nil, concept != nil].count(where: { $0 }) == 1 else {
            throw TerminologyError(
                .invalid, "Give the code exactly once, as '\(names.code)' or as '\(names.coding)'.")
        }
        let (system, version) = (try string(systemName), try string(versionName))
        let display: String? = try string("display")
        if let code {
            return [
                InputCoding(
                    system: system, version: version, code: code, display: display,
                    statesVersion: version != nil)
            ]
        }
        guard concept == nil || concept?.object != nil else {
            throw Self.invalid(names.concept, "a CodeableConcept")
        }
        let values: [JSONValue] = concept?.items("coding") ?? coding.map { [$0] } ?? []
        guard values.count <= TerminologyLimits.codingsMax else {
            throw TerminologyError(
                .tooCostly, "A request can have at most \(TerminologyLimits.codingsMax) codings.")
        }
        return try values.enumerated().map { index, value throws(TerminologyError) in
            guard var result = InputCoding(value) else {
                throw Self.invalid(names.coding, "a Coding, or 'system|code'")
            }
            func merge(_ a: String?, _ b: String?, _ name: String) throws(TerminologyError)
                -> String?
            {
                if let a, let b, a != b { throw Self.invalid(name, "the same as in the coding") }
                return a ?? b
            }
            result.path = concept == nil ? "Coding" : "CodeableConcept.coding[\(index)]"
            result.system = try merge(result.system, system, systemName)
            result.version = try merge(result.version, version, versionName)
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
    var code: String?
    var display: String?
    /// False if the version is missing, or is only that of a parameter beside a Coding.
    var statesVersion: Bool = false
    /// Where the Coding is in the request. This is nil for the parameter `code`.
    var path: String?

    var label: String { "'\(system.map { $0 + "#" } ?? "")\(code ?? "")'" }

    func path(of element: String) -> String { path.map { $0 + "." + element } ?? element }
}

extension InputCoding {
    /// Reads a Coding, or `system|code` from a query.
    init?(_ value: JSONValue) {
        if let token = value.string.map(Canonical.init) {
            guard let code = token.version else { return nil }
            self.init(system: token.url, code: code)
        } else {
            guard value.object != nil else { return nil }
            self.init(
                system: value["system"]?.string, version: value["version"]?.string,
                code: value["code"]?.string, display: value["display"]?.string,
                statesVersion: value["version"] != nil)
        }
    }
}
