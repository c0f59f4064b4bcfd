/// Tells ciphertext from ordinary values. Short texts do not compress either, so this looks at the bytes themselves.
enum Opacity {
    /// Shorter values say too little.
    private static let bytesMin = 16
    private static let sampleBytes = 4_096
    /// Longer than a UUID, and than most identifiers.
    private static let runMin = 40

    /// Whether the value looks like random bytes, or consists mostly of base64 or hexadecimal runs that do.
    static func isOpaque(_ value: ArraySlice<UInt8>) -> Bool {
        guard value.count >= bytesMin else { return false }
        let sample = value.prefix(sampleBytes)
        return isRandomBinary(sample) || 2 * encodedBytes(in: sample) > sample.count
    }

    private static func isRandomBinary(_ sample: ArraySlice<UInt8>) -> Bool {
        guard 5 * sample.count(where: { $0 >= 0x80 }) >= sample.count else { return false }
        // The sample may end within a character.
        let isText = (0...3).contains {
            String(validating: sample.dropLast($0), as: UTF8.self) != nil
        }
        return !isText && isVaried(sample, alphabet: 256)
    }

    private static func encodedBytes(in sample: ArraySlice<UInt8>) -> Int {
        var (total, start) = (0, sample.startIndex)
        for index in sample.startIndex...sample.endIndex {
            if index < sample.endIndex, isBase64(sample[index]) { continue }
            let run = sample[start..<index]
            start = index + 1
            guard run.count >= runMin else { continue }
            let isHex = run.allSatisfy { 0x30...0x39 ~= $0 || 0x61...0x66 ~= $0 | 0x20 }
            if isVaried(run, alphabet: isHex ? 16 : 64) { total += run.count }
        }
        return total
    }

    private static func isBase64(_ byte: UInt8) -> Bool {
        0x30...0x39 ~= byte || 0x61...0x7A ~= byte | 0x20
            || [0x2B, 0x2F, 0x2D, 0x5F, 0x3D].contains(byte)
    }

    /// Whether there are nearly as many distinct bytes as a random draw from the alphabet would have.
    private static func isVaried(_ bytes: ArraySlice<UInt8>, alphabet: Double) -> Bool {
        var (seen, unseenShare) = ([Bool](repeating: false, count: 256), 1.0)
        for byte in bytes {
            seen[Int(byte)] = true
            unseenShare *= 1 - 1 / alphabet
        }
        return Double(seen.count(where: \.self)) >= 0.75 * alphabet * (1 - unseenShare)
    }
}
