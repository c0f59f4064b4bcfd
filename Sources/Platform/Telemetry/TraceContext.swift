/// The fields of a `traceparent` header (W3C Trace Context §3.2).
package struct TraceContext: Hashable, Sendable {
    package static let headerName = "traceparent"
    private static let headerBytes = 55

    /// Never zero.
    package var trace: UInt128
    /// Never zero.
    package var span: UInt64
    package var isSampled: Bool

    package init(trace: UInt128, span: UInt64, isSampled: Bool) {
        (self.trace, self.span, self.isSampled) = (trace, span, isSampled)
    }

    /// nil if the header is invalid. The standard then has the receiver start a new trace.
    package init?(header: String) {
        let bytes = Array(header.utf8.prefix(Self.headerBytes + 1))
        let dash = UInt8(ascii: "-")
        guard bytes.count >= Self.headerBytes, [2, 35, 52].allSatisfy({ bytes[$0] == dash }),
            let version = Self.number(bytes[0..<2]), version != 0xFF,
            // §3.2.4: a later version may append fields.
            bytes.count == Self.headerBytes || version > 0 && bytes[Self.headerBytes] == dash,
            let trace = Self.number(bytes[3..<35]), trace != 0,
            let span = Self.number(bytes[36..<52]), span != 0,
            let flags = Self.number(bytes[53..<55])
        else { return nil }
        self.init(trace: trace, span: UInt64(span), isSampled: flags & 1 == 1)
    }

    package var header: String { "00-\(traceID)-\(spanID)-\(isSampled ? "01" : "00")" }
    package var traceID: String { Self.hexadecimal(trace) }
    package var spanID: String { Self.hexadecimal(span) }

    package static func hexadecimal(_ value: some FixedWidthInteger) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: value.bitWidth / 4 - digits.utf8.count) + digits
    }

    /// Only lower-case digits are valid.
    private static func number(_ digits: ArraySlice<UInt8>) -> UInt128? {
        var value: UInt128 = 0
        for digit in digits {
            switch digit {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = value << 4 | UInt128(digit - 48)
            case UInt8(ascii: "a")...UInt8(ascii: "f"): value = value << 4 | UInt128(digit - 87)
            default: return nil
            }
        }
        return value
    }
}
