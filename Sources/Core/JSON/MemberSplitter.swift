/// Takes the text of one large string member out of a JSON object that arrives in pieces.
///
/// It checks no syntax. If the input is valid JSON, `rest` is the same JSON with that string empty, so parsing `rest`
/// finds the input's faults. Only top-level members count, and only if their names have no escapes.
package struct MemberSplitter: Sendable {
    private enum Quoted {
        case name, type, large, other
    }

    private static let quote = UInt8(ascii: "\""), backslash = UInt8(ascii: "\\")
    /// Of a name or a type. A longer one matches nothing.
    private static let wordBytesMax = 64
    /// Stands for a character of the large string that is not ASCII, or an escape that is not valid.
    package static let foreignByte: UInt8 = 0xFF

    /// The input so far without the large string's text. The caller may empty it.
    package var rest: [UInt8] = []
    /// The string member `resourceType`, once it has been read.
    package private(set) var resourceType: String?
    /// The large string has begun.
    package private(set) var hasMember = false

    private let name: [UInt8]
    private var depth = 0
    private var followsColon = false
    private var quoted: Quoted?
    private var word: [UInt8] = []
    private var lastName: [UInt8] = []
    /// From its backslash; empty outside an escape.
    private var escape: [UInt8] = []

    package init(member name: String) { self.name = Array(name.utf8) }

    /// - Returns: the large string's text in this piece, without escapes.
    package mutating func take(_ piece: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        piece.withUnsafeBufferPointer { bytes in
            var offset = 0
            while offset < bytes.count {
                if quoted == .large, escape.isEmpty {
                    let (start, quote, backslash) = (offset, Self.quote, Self.backslash)
                    while offset < bytes.count, bytes[offset] != quote, bytes[offset] != backslash {
                        offset &+= 1
                    }
                    text += UnsafeBufferPointer(rebasing: bytes[start..<offset])
                    guard offset < bytes.count else { return }
                }
                if let character = step(bytes[offset]) { text.append(character) }
                offset += 1
            }
        }
        return text
    }

    /// - Returns: a character of the large string.
    private mutating func step(_ byte: UInt8) -> UInt8? {
        if quoted == .large, byte == Self.backslash || !escape.isEmpty { return unescape(byte) }
        rest.append(byte)
        guard let kind = quoted else {
            stepOutside(byte)
            return nil
        }
        if byte == Self.quote, escape.isEmpty {
            if kind == .name { lastName = word }
            if kind == .type { resourceType = String(decoding: word, as: UTF8.self) }
            quoted = nil
            return nil
        }
        if byte == Self.backslash || !escape.isEmpty { escape = escape.isEmpty ? [byte] : [] }
        if kind != .other, word.count < Self.wordBytesMax { word.append(byte) }
        return nil
    }

    private mutating func stepOutside(_ byte: UInt8) {
        switch byte {
        case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
        case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
        case UInt8(ascii: ":") where depth == 1: followsColon = true
        case UInt8(ascii: ",") where depth == 1: followsColon = false
        case Self.quote:
            word = []
            if depth != 1 {
                quoted = .other
            } else if !followsColon {
                quoted = .name
            } else if lastName == name {
                (quoted, hasMember) = (.large, true)
            } else {
                quoted = lastName.elementsEqual("resourceType".utf8) ? .type : .other
            }
        default: break
        }
    }

    private mutating func unescape(_ byte: UInt8) -> UInt8? {
        escape.append(byte)
        guard escape.count > 1, escape[1] != UInt8(ascii: "u") || escape.count == 6 else {
            return nil
        }
        defer { escape = [] }
        switch escape[1] {
        case Self.quote, Self.backslash, UInt8(ascii: "/"): return byte
        case UInt8(ascii: "b"): return 0x08
        case UInt8(ascii: "t"): return 0x09
        case UInt8(ascii: "n"): return 0x0A
        case UInt8(ascii: "f"): return 0x0C
        case UInt8(ascii: "r"): return 0x0D
        case UInt8(ascii: "u") where escape[2] == UInt8(ascii: "0"):
            let code = UInt8(String(decoding: escape[2...], as: UTF8.self), radix: 16)
            return code.flatMap { $0 < 0x80 ? $0 : nil } ?? Self.foreignByte
        default: return Self.foreignByte
        }
    }
}
