import XMLReading

/// A failure to read or write XML. It can name an element, but never quotes a value.
package struct FHIRXMLError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The document is not well-formed, or breaks a rule of FHIR's XML format.
        case malformed
        /// A limit on size or nesting was exceeded.
        case tooCostly
        /// The resource is invalid in a way that XML cannot express.
        case unwritable
    }

    package var kind: Kind
    package var message: String
    /// Such as `Patient.name[0].family`. nil for an error outside a resource or in the XML syntax.
    package var path: String?
    /// Set by reading only. Both start at 1.
    package var line: Int?
    package var column: Int?

    package var description: String {
        let text = path.map { "\($0): \(message)" } ?? message
        guard let line, let column else { return text }
        return "\(text) at line \(line), column \(column)"
    }

    init(_ kind: Kind, _ message: String, path: [PathStep]) {
        self.kind = kind
        self.message = message
        self.path = path.isEmpty ? nil : path.map(\.text).joined(separator: ".")
    }

    init(_ error: XMLError) {
        switch error.reason {
        case .malformed, .documentType, .undefinedEntity, .notUTF8: kind = .malformed
        default: kind = .tooCostly
        }
        let suffix = " at line \(error.position.line), column \(error.position.column)"
        let text = error.description
        message = text.hasSuffix(suffix) ? String(text.dropLast(suffix.count)) : text
        line = error.position.line
        column = error.position.column
    }

    func at(_ position: XMLPosition) -> Self {
        var error = self
        error.line = position.line
        error.column = position.column
        return error
    }
}

struct PathStep {
    var name: String
    var index: Int?

    var text: String { index.map { "\(name)[\($0)]" } ?? name }
}

/// A name from the input, cut short and in printable ASCII, so that an OperationOutcome with the
/// message can itself be written as XML.
func quoted(_ name: String) -> String {
    let bytesMax = 64
    let printable = name.utf8.prefix(bytesMax).map { (0x20..<0x7F).contains($0) ? $0 : 0x3F }
    return
        "'\(String(decoding: printable, as: UTF8.self))\(name.utf8.count > bytesMax ? "..." : "")'"
}
