import Primitives

/// BIP 173's Bech32 without its length limit, as age encodes keys.
enum Bech32 {
    private static let alphabet = Bytes("qpzry9x8gf2tvdw0s3jn54khce6mua7l".utf8)
    private static let generator: [UInt32] = [
        0x3B6A_57B2, 0x2650_8E6D, 0x1EA1_19FA, 0x3D42_33DD, 0x2A14_62B3,
    ]

    /// - Parameter prefix: in lower case.
    static func encode(_ bytes: Bytes, prefix: String) -> String {
        var (groups, rest, bits) = regroup(bytes, from: 8, to: 5)
        if bits > 0 { groups.append(UInt8(rest << (5 - bits))) }
        let sum = checksum(prefix, groups + Bytes(repeating: 0, count: 6)) ^ 1
        groups += (0..<6).map { UInt8(sum >> (25 - 5 * $0) & 31) }
        return "\(prefix)1" + String(decoding: groups.map { alphabet[Int($0)] }, as: UTF8.self)
    }

    /// nil for another prefix, mixed case or a wrong checksum.
    static func decode(_ text: String, prefix: String) -> Bytes? {
        let lower = text.lowercased()
        guard text == lower || text == text.uppercased(), text.utf8.allSatisfy({ $0 < 0x80 }),
            lower.utf8.starts(with: "\(prefix)1".utf8)
        else { return nil }
        let letters = lower.utf8.dropFirst(prefix.utf8.count + 1)
        let groups = letters.compactMap { alphabet.firstIndex(of: $0).map(UInt8.init) }
        guard groups.count == letters.count, groups.count >= 6, checksum(prefix, groups) == 1 else {
            return nil
        }
        let (bytes, rest, bits) = regroup(groups.dropLast(6), from: 5, to: 8)
        return bits < 5 && rest == 0 ? bytes : nil
    }

    private static func checksum(_ prefix: String, _ groups: Bytes) -> UInt32 {
        let values = prefix.utf8.map { $0 >> 5 } + [0] + prefix.utf8.map { $0 & 31 } + groups
        return values.reduce(1) { (sum: UInt32, value) in
            var next = (sum & 0x1FF_FFFF) << 5 ^ UInt32(value)
            for bit in 0..<5 where sum >> (25 + bit) & 1 == 1 { next ^= generator[bit] }
            return next
        }
    }

    private static func regroup(
        _ input: Bytes, from: Int, to: Int
    ) -> (groups: Bytes, rest: Int, bits: Int) {
        var (groups, rest, bits) = (Bytes(), 0, 0)
        for value in input {
            rest = rest << from | Int(value)
            bits += from
            while bits >= to {
                bits -= to
                groups.append(UInt8(rest >> bits))
                rest &= 1 << bits - 1
            }
        }
        return (groups, rest, bits)
    }
}
