import Foundation

/// Why a file cannot be read as text. It never quotes the file, which may hold a secret.
package struct TextError: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String
}

/// The one place where a user's file becomes text. The encoding is given, and never guessed.
package enum TextFile {
    package enum Encoding: String, CaseIterable, Sendable {
        case utf8 = "utf-8"
        /// With a byte order mark.
        case utf16 = "utf-16"
        case utf16LittleEndian = "utf-16le"
        case utf16BigEndian = "utf-16be"
        case windows1252 = "windows-1252"

        fileprivate var foundation: String.Encoding {
            switch self {
            case .utf8: .utf8
            case .utf16: .utf16
            case .utf16LittleEndian: .utf16LittleEndian
            case .utf16BigEndian: .utf16BigEndian
            case .windows1252: .windowsCP1252
            }
        }
    }

    /// The UTF-8 text of a file or pipe. Blocks. Errors name the file.
    package static func read(_ path: String, bytesMax: Int) throws(TextError) -> String {
        let content: [UInt8] = try bytes(of: path, bytesMax: bytesMax)
        do { return try decode(content) } catch {
            throw TextError(description: "\(path) \(error)")
        }
    }

    /// The content of a file, or of a pipe, which Foundation refuses to read by name. Blocks. Errors name the file.
    package static func bytes(of path: String, bytesMax: Int) throws(TextError) -> [UInt8] {
        func failure() -> TextError {
            TextError(description: "cannot read \(path): \(String(cString: strerror(errno)))")
        }
        guard let file = fopen(path, "rbe") else { throw failure() }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while case let count = fread(&chunk, 1, 16 << 10, file), count > 0 {
            bytes += chunk[..<count]
            guard bytes.count <= bytesMax else {
                throw TextError(description: "\(path) is larger than \(bytesMax) bytes")
            }
        }
        guard ferror(file) == 0 else { throw failure() }
        return bytes
    }

    /// The text without byte order marks, which joined files have at the start of later lines too.
    ///
    /// - Throws: the rest of a sentence whose subject is the file.
    package static func decode(_ bytes: [UInt8], as encoding: Encoding = .utf8) throws(TextError)
        -> String
    {
        // UTF-16 without a mark is often valid UTF-8, and would be another password.
        guard let text = String(bytes: bytes, encoding: encoding.foundation), !text.utf8.contains(0)
        else { throw failure(of: bytes, as: encoding) }
        return text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
            .map { Substring($0.drop { $0 == "\u{FEFF}" }) }.joined(separator: "\n")
    }

    /// For a reader of bytes that has found nothing it knows: the cause, if the file is not text.
    package static func fault(in bytes: [UInt8]) -> TextError? {
        do { _ = try decode(bytes) } catch { return error }
        return nil
    }

    private static func failure(of bytes: [UInt8], as encoding: Encoding) -> TextError {
        guard encoding == .utf8 else {
            return TextError(description: "is not \(encoding.rawValue) text")
        }
        let line: Int? = bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
            .firstIndex { String(validating: $0, as: UTF8.self) == nil }
        let cause: String =
            if let line, !bytes.contains(0) {
                "line \(line + 1) is in another encoding, such as Windows-1252"
            } else {
                "it has zero bytes, as UTF-16 and binary files do"
            }
        return TextError(description: "is not UTF-8 text: \(cause); save it as UTF-8")
    }
}
