import Foundation

/// Reads certificate, key and revocation list files (RFC 7468).
enum PEMFile {
    /// A larger file is refused.
    static let bytesMax = 16 << 20

    /// Blocks.
    static func read(_ path: String) throws(TransportSecurityError) -> [UInt8] {
        func failure() -> TransportSecurityError {
            TransportSecurityError("cannot read \(path): \(String(cString: strerror(errno)))")
        }
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw failure() }
        defer { close(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while bytes.count <= bytesMax {
            let count = chunk.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
            if count == 0 { return bytes }
            if count > 0 {
                bytes += chunk[..<count]
            } else if errno != EINTR {
                throw failure()
            }
        }
        throw TransportSecurityError("\(path) is larger than \(bytesMax >> 20) MiB")
    }

    /// The text with LF line ends and without byte order marks, which hide the block that follows
    /// them from BoringSSL. A concatenated file may have one at the start of any line.
    static func normalized(_ text: [UInt8]) -> [UInt8] {
        lines(of: text).flatMap { $0 + [0x0A] } + [0x0A]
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
            var line = whole.starts(with: [0xEF, 0xBB, 0xBF]) ? whole.dropFirst(3) : whole
            line = line.drop { $0 <= 0x20 }
            while let last = line.last, last <= 0x20 { line.removeLast() }
            return line
        }
    }
}
