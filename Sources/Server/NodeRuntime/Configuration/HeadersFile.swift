import YAMLReading

/// A YAML map of HTTP headers. Errors never quote a value, which is usually a secret.
package enum HeadersFile {
    /// The HTTP client sets these.
    private static let reserved: Set = [
        "content-type", "content-length", "content-encoding", "transfer-encoding", "host",
    ]

    /// Blocks.
    package static func read(_ path: String, flag: String) throws(ConfigurationError)
        -> [(String, String)]
    {
        guard case .mapping(let entries) = try ConfigurationFile.read(path, flag: flag),
            !entries.isEmpty
        else {
            throw ConfigurationError(
                "\(flag): \(path) must hold lines such as `Name: value`, with a space after the colon"
            )
        }
        return try entries.map { entry throws(ConfigurationError) in
            let origin = "\(flag): \(path):\(entry.line)"
            guard !entry.key.isEmpty,
                entry.key.allSatisfy({
                    $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0))
                }),
                !reserved.contains(entry.key.lowercased())
            else { throw ConfigurationError("\(origin): this header's name cannot be sent") }
            guard case .scalar(let value) = entry.value, !value.isEmpty,
                value.utf8.allSatisfy({ 0x20...0x7E ~= $0 })
            else {
                throw ConfigurationError(
                    "\(origin): the value must be one line of printable ASCII, and not empty")
            }
            return (entry.key, value)
        }
    }
}
