import struct Foundation.Data

/// Base64 of RFC 4648 §4 for `-bin` metadata: written without padding, read with or without it
/// (gRPC over HTTP/2, "Binary-Header").
enum Base64 {
    private static let padding = UInt8(ascii: "=")

    static func encode(_ bytes: [UInt8]) -> String {
        String(decoding: Data(bytes).base64EncodedData().prefix { $0 != padding }, as: UTF8.self)
    }

    /// Nil when a character is not of the alphabet or the length is impossible.
    static func decode(_ text: String) -> [UInt8]? {
        var characters = Data(text.utf8)
        while characters.last == padding { characters.removeLast() }
        guard characters.count % 4 != 1, !characters.contains(padding) else { return nil }
        while characters.count % 4 != 0 { characters.append(padding) }
        return Data(base64Encoded: characters).map(Array.init)
    }
}
