import TextFiles
import Foundation

/// The bearer token of the tools. A file is read again for each request, so another program can renew the token
/// during a long import.
package enum AccessToken: Sendable {
    case file(String)
    /// From `SPINE_FHIR_TOKEN`, or from a pipe.
    case text(String)

    private static let bytesMax = 64 << 10

    /// Errors never quote the token.
    func value() throws -> String {
        let (origin, text): (String, String) =
            switch self {
            case .file(let path): (path, try Self.read(path))
            case .text(let text): ("SPINE_FHIR_TOKEN", text)
            }
        var words = text.utf8.split { " \t\r\n".utf8.contains($0) }
        if words.first?.elementsEqual("Bearer".utf8) == true { words.removeFirst() }
        guard words.count == 1, text.utf8.count <= Self.bytesMax,
            words[0].allSatisfy({ (0x21...0x7E).contains($0) && !"{\"".utf8.contains($0) })
        else { throw ToolError("\(origin) must hold one access token and nothing else") }
        return String(decoding: words[0], as: UTF8.self)
    }

    /// A pipe, as from `--token-file <(command)`, can be read only once, so its token is kept.
    func checked() throws -> AccessToken {
        let value: String = try value()
        guard case .file(let path) = self,
            (try? URL(filePath: path).resolvingSymlinksInPath().resourceValues(forKeys: [
                .isRegularFileKey
            ]))?.isRegularFile == true
        else { return .text(value) }
        return self
    }

    private static func read(_ path: String) throws -> String {
        do { return try TextFile.read(path, bytesMax: bytesMax) } catch {
            throw ToolError("\(error)")
        }
    }
}
