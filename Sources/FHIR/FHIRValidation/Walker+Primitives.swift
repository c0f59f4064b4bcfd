import FHIRSchema
import JSON

extension Property {
    /// `id` is the first element of every type.
    fileprivate var isID: Bool { element.position == 0 }
}

extension Walker {
    mutating func checkPrimitive(_ value: JSONValue, as type: PrimitiveType, _ property: Property) {
        let text: String
        switch (value, type.jsonKind) {
        case (.bool, .boolean): return
        case (.number(let content), .number), (.string(let content), .string): text = content
        default:
            let remedy = value.string == nil ? "" : " Remove the quotes."
            return report(
                .structure,
                "Found \(value.kindName), but the type \(type) needs a JSON \(type.jsonKind)."
                    + remedy)
        }
        checkText(text, as: type, property)
    }

    /// - Parameter text: of a string or a number, whichever the type needs.
    mutating func checkText(_ text: String, as type: PrimitiveType, _ property: Property) {
        guard !text.isEmpty else {
            return report(.value, "The string is empty. Omit a property that has no value.")
        }
        guard PrimitiveFormat.accepts(text, as: type) else {
            return report(
                .value,
                "\(quoted(text)) is not a valid \(type). \(PrimitiveFormat.advice(for: type))")
        }
        if checksTolerated, property.isID { narrativeLinks.ids.append(text) }
        if checksTolerated, case .canonical = type, !text.isAbsoluteURI, !text.hasBytes(prefix: "#")
        {
            tolerate(
                .value,
                "\(quoted(text)) is relative. A canonical is an absolute URL, or #id for a contained resource."
            )
        }
        switch type {
        case .string, .markdown, .code: checkString(text)
        case .uri, .url, .canonical: checkURI(text)
        case .xhtml:
            let narrative = Narrative.check(text)
            if let problem = narrative.problem { report(.invariant, problem) }
            noteLinks(of: narrative)
            for id in narrative.fragments where !id.isEmpty { scope.noteReference(to: id) }
        default: break
        }
        if let valueSet = property.element.requiredBinding {
            checkBinding(of: text, element: property.element, to: valueSet)
        }
    }

    private mutating func checkString(_ text: String) {
        let limit = ResourceValidator.stringCharactersMax
        if text.utf8.count > limit, text.unicodeScalars.count > limit {
            report(.tooLong, "The string has more than \(limit) characters. Use an Attachment.")
        }
        // R4 words these two rules with SHOULD.
        guard reportsWarnings else { return }
        if text.utf8.allSatisfy(\.isSpace) {
            report(.value, severity: .warning, "The string has only white space. Omit it.")
        } else if text.utf8.contains(where: { $0 < 0x20 && !$0.isSpace }) {
            report(
                .value, severity: .warning,
                "The string has a control character, which XML cannot represent. Remove it.")
        }
    }

    private mutating func checkURI(_ text: String) {
        // Most are none of `#id`, `urn:uuid:` and `urn:oid:`, which the first and fifth bytes show.
        let hasRules: Bool = text.withBytes {
            $0.first == UInt8(ascii: "#")
                || $0.count > 4 && $0[0] == UInt8(ascii: "u")
                    && ($0[4] == UInt8(ascii: "u") || $0[4] == UInt8(ascii: "o"))
        }
        guard hasRules else { return }
        if let id = text.removing(prefix: "#") { return scope.noteReference(to: id) }
        let type: PrimitiveType? =
            text.hasBytes(prefix: "urn:uuid:")
            ? .uuid : text.hasBytes(prefix: "urn:oid:") ? .oid : nil
        guard let type, !PrimitiveFormat.accepts(text, as: type) else { return }
        // A canonical URL can end in a version or a fragment.
        let name = text.prefix { $0 != "|" && $0 != "#" }
        if PrimitiveFormat.accepts(String(name), as: type) { return }
        // A transaction replaces its placeholders, so they are never stored. Official examples
        // have malformed OIDs and uppercase UUIDs.
        let isPlaceholder = bundle?.isRequest == true && bundle?.entry(fullURL: text) != nil
        let isTolerated = type == .oid || PrimitiveFormat.accepts(name.lowercased(), as: .uuid)
        let message = "\(quoted(text)) is not a valid \(type). \(PrimitiveFormat.advice(for: type))"
        if isPlaceholder || isTolerated {
            tolerate(.value, message)
        } else {
            report(.value, message)
        }
    }
}
