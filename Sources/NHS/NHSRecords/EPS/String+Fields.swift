/// Faster forms of operations on characters. In ASCII text without a carriage return, each byte is a character.
extension String {
    /// As `split(separator:maxSplits:)`, for an ASCII separator.
    package func fields(separatedBy separator: Unicode.Scalar, splitsMax: Int = .max) -> [String] {
        let found: [String]? = withCharacterBytes { bytes in
            var fields: [String] = []
            fields.reserveCapacity(5)
            var start: Int = 0
            for index in bytes.indices where bytes[index] == UInt8(ascii: separator) {
                guard fields.count < splitsMax else { break }
                if start < index { fields.append(String(bytes, start..<index)) }
                start = index + 1
            }
            if start < bytes.count { fields.append(String(bytes, start..<bytes.count)) }
            return fields
        }
        return found
            ?? split(separator: Character(separator), maxSplits: splitsMax).map(String.init)
    }

    /// As `suffix(_:)`.
    package func lastCharacters(_ count: Int) -> String {
        withCharacterBytes { String($0, Swift.max(0, $0.count - count)..<$0.count) }
            ?? String(suffix(count))
    }

    /// As `lowercased()`, which looks up each character in Unicode's tables.
    package var inLowerCase: String {
        let lowered: String? = withCharacterBytes { bytes in
            guard bytes.contains(where: { $0 &- 0x41 < 26 }) else { return self }
            return String(decoding: bytes.map { $0 &- 0x41 < 26 ? $0 | 0x20 : $0 }, as: UTF8.self)
        }
        return lowered ?? lowercased()
    }

    private init(_ bytes: UnsafeBufferPointer<UInt8>, _ range: Range<Int>) {
        self.init(decoding: UnsafeBufferPointer(rebasing: bytes[range]), as: UTF8.self)
    }

    /// nil unless each byte is a character.
    private func withCharacterBytes<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result)
        -> Result?
    {
        utf8.withContiguousStorageIfAvailable { bytes in
            bytes.contains { $0 >= 0x80 || $0 == 0x0D } ? nil : body(bytes)
        } ?? nil
    }
}
