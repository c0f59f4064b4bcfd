import Primitives
import RecordModel

/// The users and roles that an offline restore leaves in a data directory, until group 0 has them
/// (docs/formats/data-directory.md, "restored-policy").
package enum RestoredPolicy {
    /// Ends the ID of a restore whose records must not be served without a policy.
    package static let restoreIDSuffix = ":secured"
    static let fileName = "restored-policy"
    /// In the `system` keyspace.
    static let recordKey = Bytes("auth/policy".utf8)

    /// nil if there is no file.
    static func read(in path: String, keys: DataKeys?) throws(ConfigurationError) -> Bytes? {
        guard let text = try SensitiveFile(fileName, in: path, keys: keys).read() else {
            return nil
        }
        guard let line = text.split(separator: "\n").first,
            DataDirectory.sealed("\(line)\n") == text, let policy = Hex.decode(String(line))
        else {
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; restore into an empty directory"
            )
        }
        return policy
    }

    /// - Parameter policy: nil removes the file.
    static func write(_ policy: Bytes?, in path: String, keys: DataKeys?) throws(ConfigurationError)
    {
        try SensitiveFile(fileName, in: path, keys: keys).write(
            policy.map { Hex.encode($0) + "\n" })
    }

    /// Only the first proposal takes effect, so the members' files may differ.
    static func creating(_ policy: Bytes) -> TxnRequest {
        TxnRequest(
            compares: [Compare(range: .key(recordKey), relation: .equal, target: .version(0))],
            success: [.put(PutRequest(key: recordKey, value: policy))])
    }
}
