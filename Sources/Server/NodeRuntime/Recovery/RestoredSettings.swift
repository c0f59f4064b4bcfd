import Primitives
import RecordModel
import StoreAPI

/// The settings that an offline restore leaves in a data directory, until group 0 has them
/// (docs/formats/data-directory.md, "restored-settings").
enum RestoredSettings {
    static let fileName = "restored-settings"
    /// In the `system` keyspace, once it has the settings.
    static let recordKey = Bytes("settings-restored".utf8)

    /// nil if there is no file.
    static func read(in path: String, keys: DataKeys?) throws(ConfigurationError)
        -> ClusterSettings?
    {
        guard let text = try SensitiveFile(fileName, in: path, keys: keys).read() else {
            return nil
        }
        guard
            let settings = ClusterSettings(
                parsing: text.split(separator: "\n").dropLast().joined(separator: "\n")),
            DataDirectory.sealed(settings.text) == text
        else {
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; restore into an empty directory"
            )
        }
        return settings
    }

    /// - Parameter settings: nil removes the file.
    static func write(_ settings: ClusterSettings?, in path: String, keys: DataKeys?)
        throws(ConfigurationError)
    {
        try SensitiveFile(fileName, in: path, keys: keys).write(settings?.text)
    }

    /// Only the first proposal takes effect.
    static func creating(_ settings: ClusterSettings) -> TxnRequest {
        TxnRequest(
            compares: [Compare(range: .key(recordKey), relation: .equal, target: .version(0))],
            success: settings.restoring + [.put(PutRequest(key: recordKey, value: []))])
    }
}
