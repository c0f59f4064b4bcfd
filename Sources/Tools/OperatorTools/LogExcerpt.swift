import Foundation

/// The end of a log file that an operator adds to a debug bundle.
package struct LogExcerpt: Sendable {
    package static let bytesMax = 16 << 20

    package let path: String
    let bytes: [UInt8]
    /// The bytes left out at the start.
    package let omitted: Int

    /// `spined` logs no records or secrets, but a mistyped name or a wide glob could bring some in.
    /// So a file without a line of its log, or with a private key, is refused.
    package init(reading path: String) throws(OperatorError) {
        var (tail, total) = ([UInt8](), 0)
        try PrivateFile.read(path) { piece in
            tail += piece
            total += piece.count
            if tail.count > 2 * Self.bytesMax { tail.removeFirst(tail.count - Self.bytesMax) }
        }
        if total > Self.bytesMax {
            tail = Array(tail.suffix(Self.bytesMax).drop { $0 != 0x0A }.dropFirst())
        }
        let data = Data(tail)
        func has(_ text: String) -> Bool { data.range(of: Data(text.utf8)) != nil }
        guard !has("PRIVATE KEY-----"), !has("AGE-SECRET-KEY-") else {
            throw OperatorError("--log \(path) holds a private key; no bundle was written")
        }
        guard
            tail.isEmpty || has(" spined:") || has(" spined[")
                || (has("\"level\":") && has("\"fields\":{"))
        else {
            throw OperatorError("--log \(path) is not a log of spined; no bundle was written")
        }
        (self.path, bytes, omitted) = (path, tail, total - tail.count)
    }
}
