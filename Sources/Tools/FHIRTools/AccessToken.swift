import Foundation

/// The bearer token of the tools. A file is read again for each request, so another program can renew the token
/// during a long import.
package enum AccessToken: Sendable {
    case file(String)
    /// From `SPINE_FHIR_TOKEN`, or from a pipe.
    case text(String)

    private static let bytesMax = 64 << 10

    /// The value of the `Authorization` header. Errors never quote the token.
    func header() throws -> String {
        let (origin, bytes): (String, [UInt8]) =
            switch self {
            case .file(let path): (path, try Self.read(path))
            case .text(let text): ("SPINE_FHIR_TOKEN", Array(text.utf8))
            }
        let text = bytes.dropFirst(bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
        var words = text.split { " \t\r\n".utf8.contains($0) }
        if words.first?.elementsEqual("Bearer".utf8) == true { words.removeFirst() }
        guard words.count == 1, bytes.count <= Self.bytesMax,
            words[0].allSatisfy({ (0x21...0x7E).contains($0) && !"{\"".utf8.contains($0) })
        else { throw ToolError("\(origin) must hold one access token and nothing else") }
        return "Bearer " + String(decoding: words[0], as: UTF8.self)
    }

    /// A pipe, as from `--token-file <(command)`, can be read only once, so its token is kept.
    func checked() throws -> AccessToken {
        let header = try header()
        guard case .file(let path) = self,
            (try? URL(filePath: path).resolvingSymlinksInPath().resourceValues(forKeys: [
                .isRegularFileKey
            ]))?.isRegularFile == true
        else { return .text(header) }
        return self
    }

    private static func read(_ path: String) throws -> [UInt8] {
        guard let file = fopen(path, "re") else { throw ToolError.system("cannot read \(path)") }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: bytesMax + 1)
        let count = fread(&bytes, 1, bytesMax + 1, file)
        guard ferror(file) == 0 else { throw ToolError.system("cannot read \(path)") }
        return Array(bytes[..<count])
    }
}
