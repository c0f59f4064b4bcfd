import JSON

/// Rewrites the links between the resources of a transaction to the identities that the server gave (FHIR R4 "RESTful
/// API", "Transaction Processing Rules"): `Reference.reference`, elements of type uri, url, oid and uuid that equal an
/// entry's fullUrl, and `<a href>` and `<img src>` of narratives.
///
/// Elements of type uri are known by their names (`URIElementTable`), so that a string such as `Identifier.value` stays
/// what it was. An http fullUrl does not change a name, such as `StructureDefinition.url` or a `system`. The entries of
/// a Bundle that is stored as a resource are left alone: their links are their own, and may be signed.
package struct ReferenceResolver: Sendable {
    package struct Target: Sendable {
        /// `Type/id`.
        package var identity: String
        /// The `meta.versionId` that the entry was sent with.
        package var sentVersion: String?
        /// The version that a reference to the sent one becomes.
        package var version: String
        /// The fullUrl is also the resource's canonical URL, which other elements use as a name.
        package var isCanonical = false

        package init(
            identity: String, sentVersion: String? = nil,
            version: String = ReferenceResolver.ownVersion
        ) {
            self.identity = identity
            self.sentVersion = sentVersion
            self.version = version
        }
    }

    /// Stored in place of the version that the transaction itself writes, which is not known until it is applied. It
    /// is also the referring resource's version, so a read fills it in.
    package static let ownVersion = "this-revision"
    private static let ownSuffix = "/_history/" + ownVersion

    /// By fullUrl.
    private var targets: [String: Target] = [:]
    /// Conditional reference (`Patient?identifier=…`) to `Type/id`.
    private var conditional: [String: String] = [:]

    package init() {}

    package mutating func add(fullURL: String, identity: String) {
        add(fullURL: fullURL, Target(identity: identity))
    }

    package mutating func add(fullURL: String, _ target: Target) { targets[fullURL] = target }

    package mutating func add(conditionalReference: String, identity: String) {
        conditional[conditionalReference] = identity
    }

    /// - Parameter fullURL: of the entry that holds the resource: relative references are taken
    ///   against its base (FHIR R4 "Bundle", "Resolving references in Bundles").
    /// - Returns: the references that would point to nothing, or to the wrong resource, if they were stored.
    @discardableResult
    package func resolve(_ resource: inout JSONValue, fullURL: String?) -> [String] {
        let base = fullURL.flatMap { Self.base(of: $0) }
        var unresolved: [String] = []
        Self.rewrite(&resource) { text, name, isName in
            if name == "reference" { return resolved(reference: text, base: base, &unresolved) }
            if name == "div" {
                return targets.isEmpty ? nil : NarrativeLinks.rewrite(text) { link($0, base: base) }
            }
            guard Self.isURN(text) || !isName, Self.uriElements.contains(name) else { return nil }
            return !Self.isURN(text) && targets[text]?.isCanonical == true
                ? nil : link(text, base: base)
        }
        return unresolved
    }

    private func link(_ text: String, base: String?) -> String? {
        target(text, base: base)?.identity
    }

    private func target(_ text: String, base: String?) -> Target? {
        targets[text] ?? base.flatMap { Self.isRelative(text) ? targets[$0 + text] : nil }
    }

    private func resolved(reference: String, base: String?, _ unresolved: inout [String]) -> String?
    {
        if let identity = link(reference, base: base) { return identity }
        if reference.utf8.contains(UInt8(ascii: "?")) { return conditional[reference] }
        if reference.utf8.contains(UInt8(ascii: "_")),
            let history = reference.firstRange(of: "/_history/"),
            let target = target(String(reference[..<history.lowerBound]), base: base)
        {
            let version = String(reference[history.upperBound...])
            // An update in place leaves the resource's earlier versions where they are.
            if reference[..<history.lowerBound] == target.identity, version != target.sentVersion {
                return nil
            }
            if target.sentVersion == nil || target.sentVersion == version {
                return "\(target.identity)/_history/\(target.version)"
            }
            unresolved.append(reference)
        } else if reference.hasPrefix("urn:uuid:") {
            unresolved.append(reference)
        }
        return nil
    }

    /// Replaces strings outside the entries of Bundles.
    ///
    /// - Parameter replace: takes the text, the element's name, and whether a URL there names something instead of
    ///   locating it.
    private static func rewrite(
        _ value: inout JSONValue, name: String = "", isName: Bool = false,
        _ replace: (String, String, Bool) -> String?
    ) {
        switch value {
        case .object(var object):
            value = .null
            let type = object["resourceType"]?.string
            let urlIsName = type != nil || name == "extension" || name == "modifierExtension"
            object.mapValues { name, member in
                if type == "Bundle", name == "entry" { return member }
                var member = member
                rewrite(
                    &member, name: name, isName: name == "system" || name == "url" && urlIsName,
                    replace)
                return member
            }
            value = .object(object)
        case .array(var values):
            value = .null
            for at in values.indices { rewrite(&values[at], name: name, isName: isName, replace) }
            value = .array(values)
        case .string(let text):
            if let replacement = replace(text, name, isName) { value = .string(replacement) }
        case .number, .bool, .null: break
        }
    }

    /// A quick test of a stored value for `ownVersion`.
    package static func mayHaveOwnVersion(_ value: [UInt8]) -> Bool {
        value.indices.contains {
            value[$0] == UInt8(ascii: "_") && value[$0...].starts(with: ownSuffix.utf8.dropFirst())
        }
    }

    package static func fillOwnVersion(_ resource: inout JSONObject, _ version: String) {
        var value = JSONValue.object(resource)
        rewrite(&value) { text, name, _ in
            name == "reference" && text.hasSuffix(ownSuffix)
                ? text.dropLast(ownVersion.count) + version : nil
        }
        resource = value.object ?? resource
    }

    /// `Patient?identifier=a|b` references in a resource, each once, in order.
    package static func conditionalReferences(in resource: JSONValue) -> [String] {
        var found: [String] = []
        collect(resource, name: "", &found)
        return found
    }

    private static func collect(_ value: JSONValue, name: String, _ found: inout [String]) {
        switch value {
        case .object(let object):
            let isBundle = object["resourceType"]?.string == "Bundle"
            for member in object.members where !(isBundle && member.name == "entry") {
                collect(member.value, name: member.name, &found)
            }
        case .array(let values):
            for value in values { collect(value, name: name, &found) }
        case .string(let text) where name == "reference":
            guard let mark = text.utf8.firstIndex(of: UInt8(ascii: "?")),
                ResourceType.exists(text[..<mark]),
                !found.contains(text)
            else { return }
            found.append(text)
        case .string, .number, .bool, .null: break
        }
    }

    /// `http://server/base/` of `http://server/base/Type/id`.
    static func base(of fullURL: String) -> String? {
        guard fullURL.hasPrefix("http://") || fullURL.hasPrefix("https://") else { return nil }
        let parts = fullURL.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count >= 5, ResourceType.exists(parts[parts.count - 2]) else { return nil }
        return parts.dropLast(2).joined(separator: "/") + "/"
    }

    private static func isURN(_ text: String) -> Bool {
        text.utf8.starts(with: "urn:uuid:".utf8) || text.utf8.starts(with: "urn:oid:".utf8)
    }

    private static func isRelative(_ reference: String) -> Bool {
        guard let slash = reference.firstIndex(of: "/") else { return false }
        return ResourceType.exists(reference[..<slash])
    }

    private static let uriElements = Set(
        URIElementTable.text.split(whereSeparator: \.isWhitespace).map(String.init))
}
