import FHIRCore
import JSON
import Primitives

/// The value of `_text` or `_content`: words and "phrases", joined by AND (the default), OR, NOT and parentheses.
/// Each matches the start of a word, ignoring case, accents and the form of apostrophes and dashes.
indirect enum TextQuery {
    case phrase(Bytes)
    case all([TextQuery])
    case any([TextQuery])
    case not(TextQuery)

    static let tokensMax = 64

    /// nil if the text is malformed or has more than `tokensMax` tokens.
    init?(_ text: String) {
        var tokens: [Bytes] = []
        let pieces = Self.fold(text).split(
            separator: UInt8(ascii: "\""), omittingEmptySubsequences: false)
        for (number, piece) in pieces.enumerated() {
            if number % 2 == 1 {
                // The quote keeps a phrase from being taken for an operator.
                tokens.append([UInt8(ascii: "\"")] + piece)
            } else {
                let spaced = piece.flatMap { byte -> Bytes in
                    "()".utf8.contains(byte) ? [0x20, byte, 0x20] : [byte]
                }
                tokens += spaced.split(separator: 0x20).map { Bytes($0) }
            }
        }
        var rest = tokens[...]
        guard pieces.count % 2 == 1, tokens.count <= Self.tokensMax,
            let query = Self.alternatives(&rest), rest.isEmpty
        else { return nil }
        self = query
    }

    static func fold(_ text: String) -> Bytes {
        StringFolding.plainPunctuation(StringFolding.fold(text))
    }

    private static func take(_ word: String, _ rest: inout ArraySlice<Bytes>) -> Bool {
        guard rest.first?.elementsEqual(word.utf8) == true else { return false }
        rest.removeFirst()
        return true
    }

    private static func alternatives(_ rest: inout ArraySlice<Bytes>) -> TextQuery? {
        var alternatives: [TextQuery] = []
        repeat {
            var operands: [TextQuery] = []
            repeat {
                guard let operand = operand(&rest) else { return nil }
                operands.append(operand)
            } while take("and", &rest)
                || rest.first.map { $0 != Bytes("or".utf8) && $0 != Bytes(")".utf8) } == true
            alternatives.append(.all(operands))
        } while take("or", &rest)
        return .any(alternatives)
    }

    private static func operand(_ rest: inout ArraySlice<Bytes>) -> TextQuery? {
        if take("not", &rest) { return operand(&rest).map(TextQuery.not) }
        if take("(", &rest) { return alternatives(&rest).flatMap { take(")", &rest) ? $0 : nil } }
        guard let token = rest.popFirst(), token != Bytes(")".utf8) else { return nil }
        let phrase = Bytes(token.drop { $0 == UInt8(ascii: "\"") })
        return phrase.isEmpty ? nil : .phrase(phrase)
    }

    func matches(_ folded: Bytes) -> Bool {
        switch self {
        case .phrase(let phrase): Self.hasWord(folded, startingWith: phrase)
        case .all(let operands): operands.allSatisfy { $0.matches(folded) }
        case .any(let operands): operands.contains { $0.matches(folded) }
        case .not(let operand): !operand.matches(folded)
        }
    }

    static func hasWord(_ folded: Bytes, startingWith needle: Bytes) -> Bool {
        func isInWord(_ byte: UInt8) -> Bool {
            (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
                || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
        }
        return folded.indices.contains { at in
            folded[at] == needle[0] && (at == 0 || !isInWord(folded[at - 1]))
                && folded[at...].starts(with: needle)
        }
    }

    /// The folded text of all strings and numbers in a value. A narrative loses its markup.
    static func text(of json: JSONValue?, isNarrative: Bool = false) -> Bytes {
        var text = Bytes()
        append(json, isNarrative: isNarrative, to: &text)
        return text
    }

    private static func append(_ json: JSONValue?, isNarrative: Bool, to all: inout Bytes) {
        switch json {
        case .string(let text): all += fold(isNarrative ? withoutMarkup(text) : text)
        case .number(let text): all += text.utf8
        case .array(let values):
            for value in values {
                append(value, isNarrative: false, to: &all)
                all.append(0)
            }
        case .object(let object):
            for member in object.members where member.name != "resourceType" {
                // Base64 has no words, and may be in the document bucket. SampledData has numbers.
                if member.name == "_data"
                    || member.name == "data" && member.value.string != nil
                        && object["dimensions"] == nil
                {
                    continue
                }
                append(member.value, isNarrative: member.name == "div", to: &all)
                all.append(0)
            }
        case .bool, .null, nil: break
        }
    }

    private static func withoutMarkup(_ xhtml: String) -> String {
        var text = String.UnicodeScalarView()
        var rest = xhtml.unicodeScalars[...]
        while let scalar = rest.popFirst() {
            guard scalar == "<" || scalar == "&" else {
                text.append(scalar)
                continue
            }
            let inside = rest.prefix { $0 != (scalar == "<" ? ">" : ";") }
            rest = rest[inside.endIndex...].dropFirst()
            text.append(scalar == "<" ? " " : character(String(inside)) ?? " ")
        }
        return String(text)
    }

    private static func character(_ entity: String) -> Unicode.Scalar? {
        if entity.hasPrefix("#x") {
            return UInt32(entity.dropFirst(2), radix: 16).flatMap(Unicode.Scalar.init)
        }
        if entity.hasPrefix("#") { return UInt32(entity.dropFirst()).flatMap(Unicode.Scalar.init) }
        return ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"][entity]
    }
}
