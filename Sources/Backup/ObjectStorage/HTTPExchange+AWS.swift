import OutgoingHTTP
import Primitives
import XMLReading

extension HTTPExchange.Response {
    var xml: XMLTree? { body.flatMap { try? XMLTree.parse($0) } }
}

extension HTTPExchange {
    /// Percent-encodes all but RFC 3986's unreserved characters, as Signature Version 4 requires.
    static func escaped(_ text: String, keepingSlashes: Bool = false) -> String {
        var output = ""
        for byte in text.utf8 {
            let character = Character(Unicode.Scalar(byte))
            if byte < 0x80,
                character.isLetter || character.isNumber || "-._~".contains(character)
                    || keepingSlashes && character == "/"
            {
                output.append(character)
            } else {
                output += "%" + Hex.encode([byte]).uppercased()
            }
        }
        return output
    }
}

extension XMLTree {
    var elements: [XMLTree] {
        children.compactMap { if case .element(let element) = $0 { element } else { nil } }
    }

    func child(_ local: String) -> XMLTree? { elements.first { $0.name.local == local } }

    func text(of local: String) -> String? {
        child(local)?.children.map { if case .text(let text) = $0 { text } else { "" } }.joined()
    }
}
