import TextFiles
import Foundation

/// Reads certificate, key and revocation list files (RFC 7468).
enum PEMFile {
    /// A larger file is refused.
    static let bytesMax = 16 << 20

    /// Blocks.
    static func read(_ path: String) throws(TransportSecurityError) -> [UInt8] {
        do { return try TextFile.bytes(of: path, bytesMax: bytesMax) } catch {
            throw TransportSecurityError("\(error)")
        }
    }

    /// Parses the file's trimmed lines. They stay bytes, because the text between blocks may be in any encoding.
    static func read<Value>(
        _ path: String, holding content: String, _ parse: ([UInt8]) throws -> Value
    ) throws(TransportSecurityError) -> Value {
        let bytes: [UInt8] = try read(path)
        do { return try parse(lines(of: bytes).flatMap { $0 + [0x0A] } + [0x0A]) } catch {
            let cause: String =
                TextFile.fault(in: bytes).map { "it \($0)" } ?? ErrorText.describe(error)
            throw TransportSecurityError("\(path) holds no \(content) in PEM: \(cause)")
        }
    }

    /// The decoded blocks with this label. Text between blocks is ignored.
    ///
    /// - Returns: nil if such a block is unterminated or not base64.
    static func blocks(labelled label: String, in text: [UInt8]) -> [[UInt8]]? {
        let begin = Array("-----BEGIN \(label)-----".utf8)[...]
        let end = Array("-----END \(label)-----".utf8)[...]
        var blocks: [[UInt8]] = []
        var body: [UInt8]?
        for line in lines(of: text) {
            if line == end {
                guard let base64 = body, let bytes = Data(base64Encoded: Data(base64)) else {
                    return nil
                }
                blocks.append(Array(bytes))
                body = nil
            } else if body != nil {
                body?.append(contentsOf: line)
            } else if line == begin {
                body = []
            } else if line.starts(with: begin.prefix(5)), begin.starts(with: line) {
                // The file was cut off inside a block's first line.
                return nil
            }
        }
        return body == nil ? blocks : nil
    }

    private static func lines(of text: [UInt8]) -> [ArraySlice<UInt8>] {
        text.split { $0 == 0x0A || $0 == 0x0D }.map { whole in
            // PEM is ASCII. Anything else before a block would hide it from BoringSSL.
            var line = whole.drop { $0 <= 0x20 || $0 >= 0x80 }
            while let last = line.last, last <= 0x20 { line.removeLast() }
            return line
        }
    }
}
