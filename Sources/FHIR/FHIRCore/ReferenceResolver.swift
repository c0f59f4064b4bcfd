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
    /// By the `Type/id` that an entry was sent with; nil if that could mean two resources.
    private var aliases: [String: Target?] = [:]

    package init() {}

    /// Whether no link would be rewritten.
    package var isEmpty: Bool { targets.isEmpty && aliases.isEmpty }

    package mutating func add(fullURL: String, identity: String) {
        add(fullURL: fullURL, Target(identity: identity))
    }

    package mutating func add(fullURL: String, _ target: Target) { targets[fullURL] = target }

    /// Lets other entries refer to a created resource by the id that it was sent with. Left as it is, such a reference
    /// would reach whichever stored resource has that id.
    package mutating func add(alias: String, _ target: Target) {
        let isShared = aliases[alias].map { $0?.identity != target.identity } ?? false
        aliases[alias] = .some(isShared ? nil : target)
    }

    /// Makes references to the alias unresolved, because it also names another resource.
    package mutating func markAmbiguous(alias: String) { aliases[alias] = .some(nil) }

    package func isAmbiguous(_ reference: String) -> Bool {
        guard !aliases.isEmpty else { return false }
        return if case .some(nil) = aliases[Self.unversioned(reference)] { true } else { false }
    }

    /// The `Type/id` under which its author knows the resource of an entry that creates it.
    package static func alias(of resource: JSONValue, fullURL: String?) -> String? {
        guard let type = resource["resourceType"]?.string else { return nil }
        if let id = resource["id"]?.string { return "\(type)/\(id)" }
        return ReferenceTarget.base(ofEntry: fullURL).flatMap { fullURL?.dropFirst($0.count) }.map(
            String.init)
    }

    package static func unversioned(_ reference: String) -> String {
        // Searching for a string builds a table each time.
        guard reference.containsByte(where: { $0 == UInt8(ascii: "_") }) else { return reference }
        return reference.firstRange(of: "/_history/").map { String(reference[..<$0.lowerBound]) }
            ?? reference
    }

    /// - Parameters:
    ///   - fullURL: of the entry that holds the resource: relative references are taken
    ///     against its base (FHIR R4 "Bundle", "Resolving references in Bundles").
    ///   - ownAlias: the resource's own. A copy that names this id means its original.
    /// - Returns: the references that would point to nothing, or to the wrong resource, if they were stored.
    @discardableResult
    package func resolve(_ resource: inout JSONValue, fullURL: String?, ownAlias: String? = nil)
        -> [String]
    {
        let base = Origin(base: ReferenceTarget.base(ofEntry: fullURL), alias: ownAlias)
        var unresolved: [String] = []
        Self.rewrite(&resource) { text, name, isName in
            if name == "reference" { return resolved(reference: text, base: base, &unresolved) }
            if name == "div" {
                if isEmpty { return nil }
                return NarrativeLinks.rewrite(text) { link($0, base: base) }
            }
            guard Self.uriElements.contains(name), !isName || Self.isURN(text) else { return nil }
            if !Self.isURN(text), targets[text]?.isCanonical == true { return nil }
            let identity = link(text, base: base)
            if identity == nil, isAmbiguous(text), text != ownAlias { unresolved.append(text) }
            return identity
        }
        return unresolved
    }

    /// The entry that holds a link.
    private struct Origin {
        var base: String?
        var alias: String?
    }

    private func link(_ text: String, base: Origin) -> String? {
        target(text, base: base)?.identity
    }

    private func target(_ text: String, base origin: Origin) -> Target? {
        targets[text] ?? origin.base.flatMap { Self.isRelative(text) ? targets[$0 + text] : nil }
            ?? (text == origin.alias ? nil : aliases[text] ?? nil)
    }

    private func resolved(reference: String, base: Origin, _ unresolved: inout [String]) -> String?
    {
        if let identity = link(reference, base: base) { return identity }
        if reference.containsByte(where: { $0 == UInt8(ascii: "_") }),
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
        } else if reference.hasPrefix("urn:uuid:")
            || isAmbiguous(reference)
                && Self.unversioned(reference) != base.alias
        {
            unresolved.append(reference)
        }
        return nil
    }

    /// Replaces strings outside the entries of Bundles.
    ///
    /// - Parameter replace: takes the text, the element's name, and whether a URL there names something instead of
    ///   locating it.
    private static func rewrite(
        _ value: inout JSONValue, _ replace: (String, String, Bool) -> String?
    ) {
        if let changed = rewritten(value, name: "", isName: false, replace) { value = changed }
    }

    /// Nil if nothing is replaced, so that only the objects around a replaced string are copied.
    private static func rewritten(
        _ value: JSONValue, name: String, isName: Bool, _ replace: (String, String, Bool) -> String?
    ) -> JSONValue? {
        switch value {
        case .object(let object):
            let (isBundle, urlIsName) = role(of: object, named: name)
            var changed: JSONObject?
            for (at, member) in object.members.enumerated()
            where !(isBundle && member.name == "entry") {
                let isName =
                    sameScalars(member.name, "system")
                    || urlIsName && sameScalars(member.name, "url")
                guard let new = rewritten(member.value, name: member.name, isName: isName, replace)
                else { continue }
                if changed == nil { changed = object }
                changed?.setValue(at: at, to: new)
            }
            return changed.map { .object($0) }
        case .array(let values):
            var changed: [JSONValue]?
            for at in values.indices {
                guard let new = rewritten(values[at], name: name, isName: isName, replace) else {
                    continue
                }
                if changed == nil { changed = values }
                changed?[at] = new
            }
            return changed.map { .array($0) }
        case .string(let text): return replace(text, name, isName).map { .string($0) }
        case .number, .bool, .null: return nil
        }
    }

    /// Whether the object is a Bundle, and whether its `url` names something instead of locating it.
    private static func role(of object: JSONObject, named name: String) -> (
        isBundle: Bool, urlIsName: Bool
    ) {
        if let type = object["resourceType"]?.string { return (type == "Bundle", true) }
        return (false, sameScalars(name, "extension") || sameScalars(name, "modifierExtension"))
    }

    /// A quick test of a stored value for `ownVersion`.
    package static func mayHaveOwnVersion(_ value: [UInt8]) -> Bool {
        value.withUnsafeBytes { bytes in
            let ones: UInt64 = 0x0101_0101_0101_0101
            // The text is longer than a word, so it cannot start in the bytes behind the last whole word.
            for index in 0..<bytes.count / 8 {
                let start: Int = index &* 8
                // Each underscore becomes a zero byte, and the subtraction sets the top bit of that.
                let word: UInt64 =
                    bytes.loadUnaligned(fromByteOffset: start, as: UInt64.self) ^ (ones &* 0x5F)
                guard (word &- ones) & ~word & (ones &* 0x80) != 0 else { continue }
                if hasOwnSuffix(bytes, startingIn: start..<start + 8) { return true }
            }
            return false
        }
    }

    /// It is a separate function so that the loop over words stays in registers.
    @inline(never)
    private static func hasOwnSuffix(_ bytes: UnsafeRawBufferPointer, startingIn range: Range<Int>)
        -> Bool
    {
        range.contains {
            bytes[$0] == UInt8(ascii: "_") && bytes[$0...].starts(with: ownSuffix.utf8.dropFirst())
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

    /// The values of `reference` elements, and of the `url` elements that locate something, such as an attachment's. They
    /// are in document order, without those in the entries of Bundles.
    package static func links(in resource: JSONValue) -> [(text: String, isURL: Bool)] {
        var found: [(text: String, isURL: Bool)] = []
        func visit(_ value: JSONValue, name: String) {
            switch value {
            case .object(let object):
                let (isBundle, urlIsName) = role(of: object, named: name)
                for member in object.members
                where
                    !(isBundle && member.name == "entry"
                    || urlIsName && sameScalars(member.name, "url"))
                {
                    visit(member.value, name: member.name)
                }
            case .array(let values): for value in values { visit(value, name: name) }
            case .string(let text) where sameScalars(name, "reference") || sameScalars(name, "url"):
                found.append((text, name == "url"))
            case .string, .number, .bool, .null: break
            }
        }
        visit(resource, name: "")
        return found
    }

    /// Replaces some of the values that `links` finds.
    package static func replace(
        references: [String: String], urls: [String: String], in resource: inout JSONValue
    ) {
        rewrite(&resource) { text, name, isName in
            name == "reference" ? references[text] : name == "url" && !isName ? urls[text] : nil
        }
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
