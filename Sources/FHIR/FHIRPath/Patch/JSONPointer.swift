import JSON

/// A JSON Pointer (RFC 6901).
struct JSONPointer: Sendable {
    let text: String
    /// Unescaped. Empty for the whole document.
    let tokens: [String]

    init(_ text: String) throws(PatchError) {
        let slash = UInt8(ascii: "/")
        guard text.isEmpty || text.utf8.first == slash else {
            throw PatchError(.malformed, "the pointer \(quoted(text)) must begin with '/'")
        }
        try PatchLimits.check(depth: text.utf8.count { $0 == slash })
        var tokens: [String] = []
        for part in text.utf8.split(separator: slash, omittingEmptySubsequences: false).dropFirst()
        {
            var token: [UInt8] = []
            var bytes = part.makeIterator()
            while let byte = bytes.next() {
                guard byte == UInt8(ascii: "~") else {
                    token.append(byte)
                    continue
                }
                switch bytes.next() {
                case UInt8(ascii: "0"): token.append(byte)
                case UInt8(ascii: "1"): token.append(slash)
                default:
                    throw PatchError(
                        .malformed, "in the pointer \(quoted(text)), '~' must precede 0 or 1")
                }
            }
            tokens.append(String(decoding: token, as: UTF8.self))
        }
        self.text = text
        self.tokens = tokens
    }

    /// Whether this points to the other location or to something inside it.
    func starts(with other: JSONPointer) -> Bool {
        tokens.starts(with: other.tokens, by: sameScalars)
    }

    /// An array index has only digits and no leading zero.
    static func index(_ token: String) -> Int? {
        guard let index = Int(token), index >= 0, String(index) == token else { return nil }
        return index
    }

    /// nil if the location does not exist.
    func value(in document: JSONValue, budget: inout PatchBudget) throws(PatchError) -> JSONValue? {
        var value = document
        for token in tokens {
            guard let child = try Self.child(token, of: value, budget: &budget) else { return nil }
            value = child
        }
        return value
    }

    static func child(
        _ token: String, of value: JSONValue, budget: inout PatchBudget
    ) throws(PatchError) -> JSONValue? {
        switch value {
        case .object(let object):
            try budget.charge(steps: object.members.count)
            return object[token]
        case .array(let items): return index(token).flatMap { $0 < items.count ? items[$0] : nil }
        default: return nil
        }
    }
}
