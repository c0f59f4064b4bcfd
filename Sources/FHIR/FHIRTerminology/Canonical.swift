import JSON
import SNOMED

/// A canonical reference: a URL with an optional `|version` (R4 "References", "Canonical URLs").
package struct Canonical: Hashable, Sendable, CustomStringConvertible {
    package var url: String
    package var version: String?

    package init(url: String, version: String?) {
        self.url = url
        self.version = version
    }

    package init(_ text: String) {
        guard let bar = Self.versionBar(in: text) else {
            self.init(url: text, version: nil)
            return
        }
        let version = String(decoding: text.utf8[bar...].dropFirst(), as: UTF8.self)
        self.init(
            url: String(decoding: text.utf8[..<bar], as: UTF8.self),
            version: version.isEmpty ? nil : version)
    }

    private static func versionBar(in text: String) -> String.Index? {
        guard let first = text.utf8.firstIndex(of: UInt8(ascii: "|")) else { return nil }
        guard implicit(text, "fhir_vs")?.form.hasPrefix("ecl/") == true else { return first }
        // The ECL of an implicit value set has bars around its terms.
        let last: String.Index = text.utf8.lastIndex(of: UInt8(ascii: "|")) ?? first
        return text.utf8[last...].starts(with: "|http://snomed.info/".utf8) ? last : nil
    }

    init(of resource: JSONValue) {
        self.init(url: resource["url"]?.string ?? "", version: resource["version"]?.string)
    }

    /// The start of the URI of an edition of SNOMED CT that is not published.
    static let unpublishedSNOMED: String = "http://snomed.info/xsct"

    /// Whether a release can hold this code system.
    package static func isOfRelease(_ url: String) -> Bool { Edition.System(rawValue: url) != nil }

    /// Splits a reference to an implicit value set or map, whose version is that of its code system.
    /// Returns nil if the version contradicts the edition in the URL.
    func implicitParts(_ key: String) -> (system: Canonical, form: Substring)? {
        guard let (system, form) = Self.implicit(url, key) else { return nil }
        guard let version, !Self.version(system.version, fits: version) else {
            return (system, form)
        }
        let versioned = Canonical(url: system.url, version: version)
        guard versioned.fits(system) else { return nil }
        return (versioned, form)
    }

    /// Splits a URL such as `http://snomed.info/sct/EDITION?fhir_vs=FORM`.
    private static func implicit(_ url: String, _ key: String) -> (
        system: Canonical, form: Substring
    )? {
        guard let mark = url.utf8.firstIndex(of: UInt8(ascii: "?")) else { return nil }
        let (base, query): (String, Substring) = (String(url[..<mark]), url[mark...].dropFirst())
        guard query == key || query.hasPrefix(key + "=") else { return nil }
        let snomed: String = Edition.System.snomed.rawValue
        let isEdition: Bool =
            base.hasPrefix(snomed + "/") || base.hasPrefix(unpublishedSNOMED + "/")
        let system = Canonical(url: isEdition ? snomed : base, version: isEdition ? base : nil)
        return (system, query.dropFirst(key.count + 1))
    }

    /// Whether this is what a reference asks for.
    func fits(_ wanted: Canonical) -> Bool {
        url == wanted.url && wanted.version.map { Self.version(version, fits: $0) } != false
    }

    /// Whether a version is the wanted one, fills its wildcards as in `1.x.x`, or is a release of
    /// the wanted edition of SNOMED CT.
    static func version(_ version: String?, fits wanted: String) -> Bool {
        guard let version, version != wanted else { return version != nil }
        if wanted.hasPrefix("http://snomed.info/") {
            let parts: [Substring] = wanted.split(separator: "/")
            return parts.count > 3
                && version.split(separator: "/").dropFirst(3).starts(with: parts.dropFirst(3))
        }
        return version.split(separator: ".").elementsEqual(wanted.split(separator: ".")) {
            $0 == $1 || isWildcard($1)
        }
    }

    var hasWildcard: Bool {
        version?.split(separator: ".").contains(where: Self.isWildcard) == true
    }

    private static func isWildcard(_ part: Substring) -> Bool { ["x", "X", "*"].contains(part) }

    /// Returns the highest version that fits. Of equal ones, it is the last.
    func best<Item>(of items: [Item], _ canonical: (Item) -> Canonical) -> Item? {
        items.reversed().filter { canonical($0).fits(self) }
            .max { Self.isVersion(canonical($0).version, before: canonical($1).version) }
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
