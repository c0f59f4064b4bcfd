import JSON

extension JSONValue {
    /// The equality of RFC 6902, section 4.6: numbers by value, and members in any order.
    func matches(_ other: JSONValue, budget: inout PatchBudget) throws(PatchError) -> Bool {
        var pending = [(self, other)]
        while let pair = pending.popLast() {
            try budget.charge(steps: 1)
            switch pair {
            case (.array(let a), .array(let b)):
                guard a.count == b.count else { return false }
                pending += zip(a, b)
            case (.object(let a), .object(let b)):
                guard a.members.count == b.members.count else { return false }
                for (a, b) in zip(a.sortedMembers, b.sortedMembers) {
                    guard sameScalars(a.name, b.name) else { return false }
                    pending.append((a.value, b.value))
                }
            case (.number(let a), .number(let b)):
                try budget.charge(scanned: a)
                guard a == b || NormalNumber(a).map({ $0 == NormalNumber(b) }) == true else {
                    return false
                }
            default: guard pair.0 == pair.1 else { return false }
            }
        }
        return true
    }
}

extension JSONObject {
    fileprivate var sortedMembers: [Member] {
        members.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }
}

/// The exact value of a JSON number: digits without leading or trailing zeros, times a power of ten.
private struct NormalNumber: Equatable {
    private var isNegative = false
    private var digits: [UInt8] = []
    private var exponent = 0

    /// nil if the exponent does not fit 32 bits.
    init?(_ text: String) {
        let zero = UInt8(ascii: "0")
        let mantissa = text.utf8.prefix { $0 | 0x20 != UInt8(ascii: "e") }
        let significant = mantissa.filter { $0 >= zero }.drop { $0 == zero }
        guard let last = significant.lastIndex(where: { $0 != zero }) else { return }
        let suffix = String(decoding: text.utf8.dropFirst(mantissa.count + 1), as: UTF8.self)
        guard let power = suffix.isEmpty ? 0 : Int32(suffix) else { return nil }
        let fractionDigits = mantissa.drop { $0 != UInt8(ascii: ".") }.dropFirst().count
        isNegative = mantissa.first == UInt8(ascii: "-")
        digits = Array(significant[...last])
        exponent = Int(power) - fractionDigits + significant.count - digits.count
    }
}
