/// Base64 of RFC 4648 without padding, as gRPC metadata, JWTs and age files have it.
package struct Base64: Sendable {
    /// Section 4.
    package static let standard = Base64(endingWith: "+/")
    /// Section 5: text that survives a URL and a shell.
    package static let url = Base64(endingWith: "-_")

    private let alphabet: Bytes
    /// By character; -1 for one outside the alphabet.
    private let values: [Int8]

    private init(endingWith last: String) {
        alphabet = Bytes(
            ("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789" + last).utf8)
        var values = [Int8](repeating: -1, count: 256)
        for (value, character) in alphabet.enumerated() { values[Int(character)] = Int8(value) }
        self.values = values
    }

    package func encode(_ bytes: Bytes) -> String {
        var (text, bits, count) = (Bytes(), 0, 0)
        for byte in bytes {
            (bits, count) = ((bits << 8 | Int(byte)) & 0xFFFF, count + 8)
            while count >= 6 {
                count -= 6
                text.append(alphabet[(bits >> count) & 63])
            }
        }
        if count > 0 { text.append(alphabet[(bits << (6 - count)) & 63]) }
        return String(decoding: text, as: UTF8.self)
    }

    /// - Returns: nil unless `encode` gives exactly this text for some bytes.
    package func decode(_ text: some Sequence<UInt8>) -> Bytes? {
        var (bytes, bits, count) = (Bytes(), 0, 0)
        for character in text {
            let value = Int(values[Int(character)])
            guard value >= 0 else { return nil }
            (bits, count) = (bits << 6 | value, count + 6)
            if count >= 8 {
                count -= 8
                bytes.append(UInt8(bits >> count))
                bits &= (1 << count) - 1
            }
        }
        return count < 6 && bits == 0 ? bytes : nil
    }

    /// Also accepts padding, and the white space that wrapping adds.
    package func decode(leniently text: String) -> Bytes? {
        var characters = Bytes()
        characters.reserveCapacity(text.utf8.count)
        for scalar in text.unicodeScalars {
            // The lookup of a Unicode property costs many times more than decoding a character.
            if scalar.isASCII, scalar > " " {
                characters.append(UInt8(scalar.value))
            } else if !scalar.properties.isWhitespace {
                return nil
            }
        }
        while characters.last == UInt8(ascii: "=") { characters.removeLast() }
        return decode(characters)
    }
}
