import JSON

/// Finds stored definitions by canonical URL.
package protocol DefinitionSource {
    /// - Parameters:
    ///   - type: `StructureDefinition`, `ValueSet`, `CodeSystem` or `Questionnaire`.
    ///   - version: nil selects the latest; see `Canonical.isVersion(_:before:)`.
    /// - Returns: nil if there is no such definition. Callers pass thrown errors on unchanged.
    func definition(_ type: String, url: String, version: String?) throws -> JSONValue?
}

/// Definitions from a list of resources. Resources without a `url` are skipped.
package struct InMemoryDefinitions: DefinitionSource, Sendable {
    private var resources: [[String]: [JSONValue]] = [:]

    package init(_ resources: [JSONValue] = []) {
        for resource in resources {
            guard let type = resource["resourceType"]?.string, let url = resource["url"]?.string
            else { continue }
            self.resources[[type, url], default: []].append(resource)
        }
    }

    /// Of two resources with the same URL and version, the later one in the list is returned.
    package func definition(_ type: String, url: String, version: String?) -> JSONValue? {
        resources[[type, url], default: []].reversed()
            .filter { version == nil || $0["version"]?.string == version }
            .max { Canonical.isVersion($0["version"]?.string, before: $1["version"]?.string) }
    }
}

/// A canonical reference: a URL with an optional `|version` (R4 "References", "Canonical URLs").
package struct Canonical: Hashable, Sendable, CustomStringConvertible {
    package var url: String
    package var version: String?

    package init(url: String, version: String?) {
        self.url = url
        self.version = version
    }

    package init(_ text: String) {
        guard let bar = text.utf8.firstIndex(of: UInt8(ascii: "|")) else {
            self.init(url: text, version: nil)
            return
        }
        let version = String(decoding: text.utf8[bar...].dropFirst(), as: UTF8.self)
        self.init(
            url: String(decoding: text.utf8[..<bar], as: UTF8.self),
            version: version.isEmpty ? nil : version)
    }

    package var description: String { version.map { url + "|" + $0 } ?? url }

    /// Orders versions by their dot-separated parts, numbers by value: 1.9 is before 1.10.
    /// A pre-release such as 1.0-draft is before 1.0, and no version is before all others.
    /// A national edition of SNOMED CT has the International one in it, so it comes after that. Dates then decide.
    package static func isVersion(_ a: String?, before b: String?) -> Bool {
        guard let a, let b else { return a == nil && b != nil }
        if let a = snomedRelease(a), let b = snomedRelease(b) { return a < b }
        func key(_ part: Substring) -> (Int, Int, Substring) {
            let digits = part.prefix { $0.isASCII && $0.isNumber }
            let rest = part.dropFirst(digits.count)
            return (Int(digits) ?? -1, rest.isEmpty ? 1 : 0, rest)
        }
        return a.split(separator: ".").lexicographicallyPrecedes(b.split(separator: ".")) {
            key($0) < key($1)
        }
    }

    /// Reads `http://snomed.info/sct/MODULE/version/DATE` (R4 "Using SNOMED CT with FHIR").
    private static func snomedRelease(_ version: String) -> (
        rank: Int, date: Substring, module: Substring
    )? {
        let parts: [Substring] = version.split(separator: "/")
        guard parts.count == 6, parts[1] == "snomed.info", parts[4] == "version" else { return nil }
        return (parts[3] == "900000000000207008" ? 0 : 1, parts[5], parts[3])
    }
}
