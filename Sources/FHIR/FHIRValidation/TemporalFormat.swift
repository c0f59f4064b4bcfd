import FHIRCore
import FHIRSchema

/// The formats of date, dateTime, instant and time.
struct TemporalFormat {
    private let bytes: UTF8Bytes
    private var at = 0

    static func accepts(_ bytes: UTF8Bytes, as type: PrimitiveType) -> Bool {
        var format = TemporalFormat(bytes: bytes)
        return (type == .time ? format.time() : format.date(as: type)) && format.isAtEnd
    }

    private var isAtEnd: Bool { at == bytes.count }

    private mutating func date(as type: PrimitiveType) -> Bool {
        guard let year = number(digits: 4, in: 1...9999) else { return false }
        if isAtEnd { return type != .instant }
        guard skip("-"), let month = number(in: 1...12) else { return false }
        if isAtEnd { return type != .instant }
        guard skip("-"), number(in: 1...Calendar.days(inMonth: month, of: year)) != nil else {
            return false
        }
        if isAtEnd { return type != .instant }
        return type != .date && skip("T") && time() && zone()
    }

    /// Second 60 is a leap second, which R4 allows.
    private mutating func time() -> Bool {
        guard number(in: 0...23) != nil, skip(":"), number(in: 0...59) != nil, skip(":"),
            number(in: 0...60) != nil
        else { return false }
        guard skip(".") else { return true }
        let start = at
        while !isAtEnd, bytes[at].isDigit { at += 1 }
        return at > start
    }

    private mutating func zone() -> Bool {
        if skip("Z") { return true }
        guard skip("+") || skip("-"), let hours = number(in: 0...14), skip(":") else {
            return false
        }
        return number(in: 0...(hours == 14 ? 0 : 59)) != nil
    }

    private mutating func skip(_ character: Unicode.Scalar) -> Bool {
        guard !isAtEnd, bytes[at] == UInt8(ascii: character) else { return false }
        at += 1
        return true
    }

    private mutating func number(digits: Int = 2, in range: ClosedRange<Int>) -> Int? {
        let end = at + digits
        var value = 0
        while at < end {
            guard !isAtEnd, bytes[at].isDigit else { return nil }
            value = value * 10 + Int(bytes[at] - 0x30)
            at += 1
        }
        return range.contains(value) ? value : nil
    }
}
