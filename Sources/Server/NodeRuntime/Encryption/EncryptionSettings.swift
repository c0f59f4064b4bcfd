import Cryptography
import Glibc

/// How a data directory is encrypted (docs/operations/encryption.md).
package struct EncryptionSettings: Sendable {
    package static let rewriteBytesPerSecondDefault = 64 << 20

    let source: KeySource
    /// What `source` gave at the start.
    let key: MasterKey
    /// Read only if `key` does not open the directory.
    let previous: KeySource?
    /// The limit on re-encrypting tables; above 0.
    package var rewriteBytesPerSecond = Self.rewriteBytesPerSecondDefault

    /// Reads the key. Blocks while a key command runs.
    package init(source: KeySource, previous: KeySource? = nil) throws(ConfigurationError) {
        self.source = source
        self.previous = previous
        key = try source.load()
    }

    /// A key that is stored beside the data protects nothing.
    func checkKeyIsOutside(_ directory: String) throws(ConfigurationError) {
        guard case .file(let file) = source.origin, let key = Self.resolved(file),
            let parent = Self.resolved(directory), key.hasPrefix(parent + "/")
        else { return }
        throw ConfigurationError(
            "\(source.flag): \(file) is inside the data directory; keep the key on another volume")
    }

    private static func resolved(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(cString: resolved)
    }
}
