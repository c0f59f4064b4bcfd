/// A buffer of XML text.
struct XMLOutput {
    var bytes: [UInt8] = []

    mutating func append(markup: String) { bytes.append(contentsOf: markup.utf8) }

    /// Appends ` name="value"`. The value must satisfy `canHold`.
    mutating func append(attribute name: String, _ value: String) {
        bytes.append(UInt8(ascii: " "))
        append(markup: name)
        append(markup: "=\"")
        append(text: value, inAttribute: true)
        bytes.append(UInt8(ascii: "\""))
    }

    /// A parser turns a literal carriage return into a line feed, and a literal tab or line feed
    /// in an attribute into a space (XML 1.0, sections 2.11 and 3.3.3), so these are escaped too.
    mutating func append(text: String, inAttribute: Bool = false) {
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "&"): append(markup: "&amp;")
            case UInt8(ascii: "<"): append(markup: "&lt;")
            case UInt8(ascii: ">"): append(markup: "&gt;")
            case UInt8(ascii: "\"") where inAttribute: append(markup: "&quot;")
            case 0x09 where inAttribute: append(markup: "&#9;")
            case 0x0A where inAttribute: append(markup: "&#10;")
            case 0x0D: append(markup: "&#13;")
            default: bytes.append(byte)
            }
        }
    }

    /// Whether XML 1.0 allows every character of the text (section 2.2).
    static func canHold(_ text: String) -> Bool {
        text.unicodeScalars.allSatisfy {
            switch $0.value {
            case 0x09, 0x0A, 0x0D: true
            case 0..<0x20, 0xFFFE, 0xFFFF: false
            default: true
            }
        }
    }
}

func isXMLSpace(_ byte: UInt8) -> Bool {
    byte == 0x20 || byte == 0x0A || byte == 0x09 || byte == 0x0D
}
