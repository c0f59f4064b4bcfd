import struct Foundation.Data
import Primitives

/// Decodes FHIR's base64Binary, which is padded and may have white space, piece by piece.
package struct Base64Decoder: Sendable {
    /// Less than one group of four.
    private var carried: Bytes = []
    private var hasPadding = false

    package init() {}

    /// nil unless the text is base64.
    package static func decode(_ text: String) -> Bytes? {
        var decoder = Base64Decoder()
        let bytes: Bytes? = decoder.take(Bytes(text.utf8))
        return decoder.isComplete ? bytes : nil
    }

    package var isComplete: Bool { carried.isEmpty }

    /// - Returns: nil if the text so far cannot be the start of base64.
    package mutating func take(_ piece: Bytes) -> Bytes? {
        var text: Bytes = carried + piece
        if let bytes = decodeGroups(text) { return bytes }
        text.removeAll { $0 == 0x20 || $0 == 0x0A || $0 == 0x0D || $0 == 0x09 }
        return decodeGroups(text)
    }

    /// Fails on white space, and then changes nothing.
    private mutating func decodeGroups(_ text: Bytes) -> Bytes? {
        let end: Int = text.count & ~3
        guard !hasPadding || text.isEmpty, text[end...].allSatisfy({ $0 > 0x20 }) else {
            return nil
        }
        let padding: Int = text[..<end].suffix(2).count { $0 == UInt8(ascii: "=") }
        // Foundation accepts some misplaced padding, which shows in the length.
        guard let data = Data(base64Encoded: Data(text[..<end])),
            data.count == end / 4 * 3 - padding,
            padding == 0 || text[end - 1] == UInt8(ascii: "=") && text[end - 3] != UInt8(ascii: "=")
        else { return nil }
        (carried, hasPadding) = (Bytes(text[end...]), hasPadding || padding > 0)
        return Bytes(data)
    }
}

/// Encodes padded base64 piece by piece.
struct Base64Encoder: Sendable {
    /// Less than one group of three.
    private var carried = Data()

    static func length(of bytes: Int) -> Int { (bytes + 2) / 3 * 4 }

    mutating func take(_ piece: ArraySlice<UInt8>, isLast: Bool) -> Bytes {
        var bytes: Data = carried
        bytes.append(contentsOf: piece)
        let end: Int = isLast ? bytes.count : bytes.count / 3 * 3
        carried = Data(bytes.dropFirst(end))
        return Bytes(bytes.prefix(end).base64EncodedData())
    }
}
