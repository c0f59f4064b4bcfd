/// The name of an element or attribute, with its prefix resolved.
package struct XMLName: Hashable, Sendable {
    /// The namespace of the `xml:` prefix.
    package static let xmlNamespace = "http://www.w3.org/XML/1998/namespace"

    /// Empty if the name is in no namespace, as attributes without a prefix are.
    package var namespace: String
    package var local: String

    package init(namespace: String = "", local: String) {
        self.namespace = namespace
        self.local = local
    }
}

package struct XMLAttribute: Equatable, Sendable {
    package var name: XMLName
    /// With references replaced and white space normalized (XML 1.0, section 3.3.3).
    package var value: String

    package init(name: XMLName, value: String) {
        self.name = name
        self.value = value
    }
}

package struct XMLPosition: Equatable, Sendable {
    /// Starts at 1.
    package var line: Int
    /// Counts characters and starts at 1.
    package var column: Int

    package init(line: Int, column: Int) {
        self.line = line
        self.column = column
    }
}

package enum XMLEvent: Equatable, Sendable {
    /// The attributes are in document order and do not include namespace declarations.
    case start(XMLName, attributes: [XMLAttribute])
    case end
    /// One run of text can arrive as several events.
    case text(String)
    /// Text from a CDATA section, also possibly in several events.
    case cdata(String)
    case comment(String)
    case processingInstruction(target: String)
}

/// Why a document was rejected, and where. It never quotes the document.
package struct XMLError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Reason: Equatable, Sendable {
        /// Not well-formed; the text is expat's.
        case malformed(String)
        case documentType
        case undefinedEntity
        case notUTF8
        case tooLarge(limit: Int)
        case tooDeep(limit: Int)
        case tooManyElements(limit: Int)
        case tooManyAttributes(limit: Int)
        case namespaceTooLong(limit: Int)
    }

    package var reason: Reason
    package var position: XMLPosition

    package var description: String {
        let cause =
            switch reason {
            case .malformed(let text): text
            case .documentType: "a DOCTYPE declaration is not allowed"
            case .undefinedEntity:
                "undefined entity (use the character itself or a numeric reference such as &#160;)"
            case .notUTF8: "the encoding must be UTF-8"
            case .tooLarge(let limit): "the document is larger than \(limit) bytes"
            case .tooDeep(let limit): "elements are nested deeper than \(limit) levels"
            case .tooManyElements(let limit): "the document has more than \(limit) elements"
            case .tooManyAttributes(let limit): "an element has more than \(limit) attributes"
            case .namespaceTooLong(let limit): "a namespace name is longer than \(limit) bytes"
            }
        return "\(cause) at line \(position.line), column \(position.column)"
    }
}
