import XMLReading

/// The rules for `Narrative.div` (R4 "Narrative", invariants txt-1 and txt-2).
package enum Narrative {
    package static let namespace = "http://www.w3.org/1999/xhtml"

    /// HTML 4.0 chapters 7 to 11 and 15 without document structure, deprecated elements and
    /// section 9.4, plus links, images and image maps.
    private static let elements = words(
        """
        a abbr acronym address area b bdo big blockquote br caption cite code col colgroup dd dfn \
        div dl dt em h1 h2 h3 h4 h5 h6 hr i img kbd li map ol p pre q samp small span strong sub \
        sup table tbody td tfoot th thead tr tt ul var
        """)
    /// The list in the XPath of txt-1, plus the attributes of image maps.
    private static let attributes = words(
        """
        abbr accesskey align alt axis bgcolor border cellhalign cellpadding cellspacing \
        cellvalign char charoff charset cite class colspan compact coords dir frame headers height \
        href hreflang hspace id ismap lang longdesc name nohref nowrap rel rev rowspan rules scope \
        shape span src start style summary tabindex title type usemap valign value vspace width
        """)
    private static let urlAttributes = words("href src cite longdesc usemap")

    package struct Report: Sendable {
        /// The first rule that the text breaks, with a remedy; nil if the narrative is valid.
        package var problem: String?
        /// The ids in links and images of the form `#id`, which can name contained resources.
        package var fragments: [String] = []
        /// The ids of its elements and the names of its anchors.
        var anchors: [String] = []
        /// The first link or image whose URL has a character that RFC 3986 excludes.
        var malformedURL: String?
    }

    package static func check(_ div: String) -> Report {
        guard !div.hasBytes(prefix: "<?") else {
            return Report(problem: "Remove the XML declaration before the div element.")
        }
        var report = Report()
        var isRoot = true
        var hasContent = false
        do {
            try XMLReader.read(div.utf8) { event, position in
                var problem = forbiddenMarkup(in: event).map { "\($0). Remove it (txt-1" }
                switch event {
                case .start(let name, let attributes):
                    if isRoot, name != XMLName(namespace: namespace, local: "div") {
                        problem = "The root element must be <div xmlns=\"\(namespace)\"> (txt-1"
                    }
                    isRoot = false
                    for attribute in attributes where urlAttributes.contains(attribute.name.local) {
                        hasContent = hasContent || name.local == "img"
                        if let id = attribute.value.removing(prefix: "#") {
                            report.fragments.append(id)
                        } else if !attribute.value.hasBytes(prefix: "data:"),
                            attribute.value.utf8.contains(where: { " \"<>\\^`{}".utf8.contains($0) }
                            )
                        {
                            report.malformedURL = report.malformedURL ?? attribute.value
                        }
                    }
                    for attribute in attributes where ["id", "name"].contains(attribute.name.local)
                    { report.anchors.append(attribute.value) }
                case .text(let text), .cdata(let text):
                    hasContent = hasContent || !text.utf8.allSatisfy(\.isSpace)
                case .end, .comment, .processingInstruction: break
                }
                report.problem = problem.map {
                    "\($0), line \(position.line), column \(position.column))."
                }
                return problem == nil
            }
        } catch {
            report.problem = "The narrative cannot be read as XHTML: \(error)."
        }
        if report.problem == nil, !hasContent {
            report.problem = "The narrative is empty. Add text or an image, or omit it (txt-2)."
        }
        return report
    }

    private static func forbiddenMarkup(in event: XMLEvent) -> String? {
        switch event {
        case .start(let name, let attributes):
            guard name.namespace == namespace, elements.contains(name.local) else {
                let foreign = name.namespace == namespace ? "" : " outside the XHTML namespace"
                return "The element \(quoted(name.local))\(foreign) is not allowed"
            }
            return attributes.lazy.compactMap { problem(with: $0, of: name.local) }.first
        // Clients often hand the text to an HTML parser. That parser ends the next three at the
        // first `>` and would run markup that XML treats as inert.
        case .processingInstruction: return "A processing instruction is not allowed"
        case .cdata(let text) where text.utf8.contains(UInt8(ascii: "<")):
            return "A CDATA section that contains '<' is not allowed"
        case .comment(let text) where text.hasBytes(prefix: ">") || text.hasBytes(prefix: "->"):
            return "A comment that starts with '>' or '->' is not allowed"
        default: return nil
        }
    }

    private static func problem(with attribute: XMLAttribute, of element: String) -> String? {
        let name = attribute.name
        let isAllowed =
            name.namespace.isEmpty
            ? attributes.contains(name.local)
            : name.namespace == XMLName.xmlNamespace && ["lang", "space"].contains(name.local)
        guard isAllowed else { return "The attribute \(quoted(name.local)) is not allowed" }
        if urlAttributes.contains(name.local) {
            let url = condensed(attribute.value.utf8)
            let isImage = element == "img" && name.local == "src"
            if url.hasBytes(prefix: "javascript:") || url.hasBytes(prefix: "vbscript:")
                || (url.hasBytes(prefix: "data:") && !isImage)
            {
                return "The URL \(quoted(attribute.value)) can run a script"
            }
        } else if name.local == "style" {
            let style = condensed(unescapedCSS(attribute.value))
            let scripts = ["javascript:", "vbscript:", "expression(", "-moz-binding"]
            if scripts.contains(where: { style.contains($0) }) {
                return "The style \(quoted(attribute.value)) can run a script"
            }
        }
        return nil
    }

    /// Lowercase ASCII without white space and control characters, which browsers skip in URLs.
    private static func condensed(_ bytes: some Sequence<UInt8>) -> String {
        let kept = bytes.filter { $0 > 0x20 && $0 < 0x80 }
        return String(decoding: kept.map { $0.isUppercase ? $0 | 0x20 : $0 }, as: UTF8.self)
    }

    /// Replaces backslash escapes (CSS Syntax 3, section 4.3.7), as far as they stand for ASCII.
    private static func unescapedCSS(_ style: String) -> [UInt8] {
        var result: [UInt8] = []
        var rest = Array(style.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\") else {
                result.append(byte)
                continue
            }
            let digits = rest.prefix(6).prefix { ($0 | 0x20).isLowercaseHex }
            rest = rest.dropFirst(digits.count)
            if let code = UInt8(String(decoding: digits, as: UTF8.self), radix: 16) {
                result.append(code)
            }
        }
        return result
    }

    private static func words(_ text: String) -> Set<String> {
        Set(text.split(separator: " ").map(String.init))
    }
}
