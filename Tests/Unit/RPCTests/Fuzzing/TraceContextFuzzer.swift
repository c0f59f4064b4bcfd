import Telemetry

/// Damages a valid `traceparent` header, and compares the parser with the standard's grammar.
enum TraceContextFuzzer {
    static func run(_ input: inout FuzzInput) throws {
        var bytes = Array("00-0000000000000000000000000000000a-000000000000000b-01".utf8)
        let likely = Array("0f1-A".utf8)
        for _ in 0..<input.number(below: 4) {
            let offset = input.number(below: bytes.count + 1)
            let byte = input.byte() % 4 == 0 ? input.byte() : likely[input.number(below: 5)]
            if offset == bytes.count { bytes.append(byte) } else { bytes[offset] = byte }
        }
        if input.byte() % 8 == 0 { bytes.removeLast(input.number(below: bytes.count)) }
        if input.byte() % 8 == 0 { bytes += [UInt8(ascii: "-")] + input.bytes(below: 8) }

        let fields = bytes.split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
        let text = fields.map { String(decoding: $0, as: UTF8.self) }
        let isValid =
            fields.prefix(4).map(\.count) == [2, 32, 16, 2]
            && fields.prefix(4).joined().allSatisfy("0123456789abcdef".utf8.contains)
            && text[0] != "ff" && (text[0] != "00" || fields.count == 4)
            && text[1...2].allSatisfy { $0.contains { $0 != "0" } }
        let parsed = TraceContext(header: String(decoding: bytes, as: UTF8.self))
        try FuzzFailure.check((parsed != nil) == isValid, "wrong verdict on \(text)")
        guard let parsed else { return }
        let flags = "13579bdf".contains(text[3].suffix(1)) ? "01" : "00"
        try FuzzFailure.check(
            parsed.header == "00-\(text[1])-\(text[2])-\(flags)", "\(text) became \(parsed.header)")
    }
}
