/// The code in which HPACK may write strings (RFC 7541 §5.2, appendix B). It is canonical: symbols of
/// the same length have codes that follow each other, and so the symbols in this order say all.
enum HuffmanCode {
    /// The symbols of each code length in bits, ascending. 256 is the end of the string, which must not
    /// be written.
    private static let lengths: [(bits: Int, symbols: [UInt16])] = [
        (5, [48, 49, 50, 97, 99, 101, 105, 111, 115, 116]),
        (
            6,
            [
                32, 37, 45, 46, 47, 51, 52, 53, 54, 55, 56, 57, 61, 65, 95, 98, 100, 102, 103, 104,
                108, 109, 110, 112, 114, 117,
            ]
        ),
        (
            7,
            [
                58, 66, 67, 68, 69, 70, 71, 72, 73, 74, 75, 76, 77, 78, 79, 80, 81, 82, 83, 84, 85,
                86, 87, 89, 106, 107, 113, 118, 119, 120, 121, 122,
            ]
        ),
        (8, [38, 42, 44, 59, 88, 90]), (10, [33, 34, 40, 41, 63]), (11, [39, 43, 124]),
        (12, [35, 62]), (13, [0, 36, 64, 91, 93, 126]), (14, [94, 125]), (15, [60, 96, 123]),
        (19, [92, 195, 208]), (20, [128, 130, 131, 162, 184, 194, 224, 226]),
        (21, [153, 161, 167, 172, 176, 177, 179, 209, 216, 217, 227, 229, 230]),
        (
            22,
            [
                129, 132, 133, 134, 136, 146, 154, 156, 160, 163, 164, 169, 170, 173, 178, 181, 185,
                186, 187, 189, 190, 196, 198, 228, 232, 233,
            ]
        ),
        (
            23,
            [
                1, 135, 137, 138, 139, 140, 141, 143, 147, 149, 150, 151, 152, 155, 157, 158, 165,
                166, 168, 174, 175, 180, 182, 183, 188, 191, 197, 231, 239,
            ]
        ),
        (24, [9, 142, 144, 145, 148, 159, 171, 206, 215, 225, 236, 237]),
        (25, [199, 207, 234, 235]),
        (26, [192, 193, 200, 201, 202, 205, 210, 213, 218, 219, 238, 240, 242, 243, 255]),
        (
            27,
            [
                203, 204, 211, 212, 214, 221, 222, 223, 241, 244, 245, 246, 247, 248, 250, 251, 252,
                253, 254,
            ]
        ),
        (
            28,
            [
                2, 3, 4, 5, 6, 7, 8, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 23, 24, 25, 26, 27, 28,
                29, 30, 31, 127, 220, 249,
            ]
        ),
        (30, [10, 13, 22, 256]),
    ]

    private struct Row: Sendable {
        var bits: Int
        /// The lowest code of this length.
        var first: UInt32
        var symbols: [UInt16]
    }

    private static let rows: [Row] = {
        var code: UInt32 = 0
        var before = 0
        return lengths.map { bits, symbols in
            code <<= UInt32(bits - before)
            before = bits
            defer { code += UInt32(symbols.count) }
            return Row(bits: bits, first: code, symbols: symbols)
        }
    }()

    private static let endOfString: UInt16 = 256

    /// Nil when the bits are no string: they name the end, or are filled up with anything but the
    /// beginning of its code, at most seven bits (§5.2).
    static func decode(_ bytes: UnsafeRawBufferPointer) -> [UInt8]? {
        var decoded: [UInt8] = []
        decoded.reserveCapacity(bytes.count * 8 / 5)
        // The bits that are not decoded yet, left-aligned.
        var window: UInt64 = 0
        var count = 0
        var position = 0
        while true {
            while count <= 56, position < bytes.count {
                window |= UInt64(bytes[position]) << UInt64(56 - count)
                count += 8
                position += 1
            }
            guard let (symbol, bits) = first(in: window, count) else { break }
            guard symbol != endOfString else { return nil }
            decoded.append(UInt8(truncatingIfNeeded: symbol))
            window <<= UInt64(bits)
            count -= bits
        }
        let padding = ~(UInt64.max >> UInt64(count))
        guard position == bytes.count, count < 8, window == padding else { return nil }
        return decoded
    }

    /// Nil when the bits that are there begin a code, or none.
    private static func first(in window: UInt64, _ count: Int) -> (symbol: UInt16, bits: Int)? {
        for row in rows where row.bits <= count {
            let code = UInt32(window >> UInt64(64 - row.bits))
            guard code >= row.first else { return nil }
            let place = Int(code - row.first)
            if place < row.symbols.count { return (row.symbols[place], row.bits) }
        }
        return nil
    }
}
