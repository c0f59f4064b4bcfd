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
        let length: Int = (bytes.count * 4 + 2) / 3
        return String(unsafeUninitializedCapacity: length) { text in
            var (used, bits, count): (Int, Int, Int) = (0, 0, 0)
            for byte in bytes {
                (bits, count) = ((bits << 8 | Int(byte)) & 0xFFFF, count + 8)
                while count >= 6 {
                    count -= 6
                    text[used] = alphabet[(bits &>> count) & 63]
                    used += 1
                }
            }
            if count > 0 { text[used] = alphabet[(bits << (6 - count)) & 63] }
            return length
        }
    }

    /// - Returns: nil unless `encode` gives exactly this text for some bytes.
    package func decode(_ text: some Sequence<UInt8>) -> Bytes? {
        let decoded: Bytes?? = text.withContiguousStorageIfAvailable { decode(characters: $0) }
        if let decoded { return decoded }
        return Bytes(text).withUnsafeBufferPointer { decode(characters: $0) }
    }

    private func decode(characters: UnsafeBufferPointer<UInt8>) -> Bytes? {
        let (groups, rest): (Int, Int) = (characters.count / 4, characters.count % 4)
        guard rest != 1 else { return nil }
        var bytes = Bytes(repeating: 0, count: characters.count * 3 / 4)
        let table: [Int8] = values
        let isValid: Bool = bytes.withUnsafeMutableBufferPointer { output -> Bool in
            // A character outside the alphabet makes the bits of its group negative.
            @inline(__always) func value(_ index: Int) -> Int { Int(table[Int(characters[index])]) }
            for group in 0..<groups {
                let high: Int = value(4 * group) << 18 | value(4 * group + 1) << 12
                let bits: Int = high | value(4 * group + 2) << 6 | value(4 * group + 3)
                guard bits >= 0 else { return false }
                output[3 * group] = UInt8(truncatingIfNeeded: bits >> 16)
                output[3 * group + 1] = UInt8(truncatingIfNeeded: bits >> 8)
                output[3 * group + 2] = UInt8(truncatingIfNeeded: bits)
            }
            guard rest > 0 else { return true }
            var last: Int = value(4 * groups) << 18 | value(4 * groups + 1) << 12
            if rest == 3 { last |= value(4 * groups + 2) << 6 }
            output[3 * groups] = UInt8(truncatingIfNeeded: last >> 16)
            if rest == 3 { output[3 * groups + 1] = UInt8(truncatingIfNeeded: last >> 8) }
            let unused: Int = rest == 3 ? 0xFF : 0xFFFF
            return last >= 0 && last & unused == 0
        }
        return isValid ? bytes : nil
    }

    /// Also accepts padding, and the white space that wrapping adds.
    package func decode(leniently text: String) -> Bytes? {
        if let unwrapped = decode(padded: Bytes(text.utf8)) { return unwrapped }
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
        return decode(padded: characters)
    }

    /// Also accepts padding.
    package func decode(padded text: Bytes) -> Bytes? {
        text.withUnsafeBufferPointer { all -> Bytes? in
            var count: Int = all.count
            while count > 0, all[count - 1] == UInt8(ascii: "=") { count -= 1 }
            return decode(characters: UnsafeBufferPointer(rebasing: all[..<count]))
        }
    }
}
