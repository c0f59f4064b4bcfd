import Glibc
import Primitives
import RecordModel
import RocksDBEngine
import StorageEngine
import StoreAPI

/// A data directory that an offline restore fills before the node's first start
/// (docs/formats/data-directory.md, "restored"). It is locked while this object exists.
package final class RestoredDirectory {
    private static let fileName = "restored"

    /// The file `restored`.
    private struct Record {
        var restoreID: String
        /// Every version is read, and the last is written.
        var version = 4
        var isComplete = false

        var body: String {
            "version \(version)\nrestore \(restoreID)\ncomplete \(isComplete ? 1 : 0)\n"
        }

        static func read(in path: String) throws(ConfigurationError) -> Record? {
            guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return nil }
            let words = text.split(whereSeparator: \.isWhitespace)
            if words.count > 5, let version = Int(words[1]), (1...4).contains(version) {
                let record = Record(
                    restoreID: String(words[3]),
                    version: version,
                    isComplete: words[5] == "1")
                if DataDirectory.sealed(record.body) == text { return record }
            }
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; restore into an empty directory"
            )
        }
    }

    package let path: String
    private let lock: Int32
    private var record: Record
    private var keys: DataKeys?

    /// Creates the directory, or takes one that is empty or holds an earlier attempt at the same restore.
    package init(
        path: String, restoreID: String,
        encryption: EncryptionSettings? = nil
    )
        throws(ConfigurationError)
    {
        try DataDirectory.makeDirectory(path)
        let found = try Record.read(in: path)
        guard try DataDirectory.readFile("\(path)/identity") == nil,
            try DataLayout.isUnused(path) || found != nil
        else {
            throw ConfigurationError(
                "--data-dir \(path) holds a node's data or other files; use a new or empty directory"
            )
        }
        guard found?.restoreID ?? restoreID == restoreID else {
            throw ConfigurationError(
                "--data-dir \(path) holds a restore of another backup or target; delete it, or "
                    + "repeat that restore with the same --to-time and use of --admin-password-file"
            )
        }
        self.path = path
        record = Record(
            restoreID: restoreID,
            isComplete: found?.isComplete ?? false)
        let lock = try DataDirectory.takeLock(path)
        do throws(ConfigurationError) {
            guard found == nil || encryption == nil || Keyring.exists(in: path) else {
                throw ConfigurationError(
                    "--data-dir \(path) holds a restore in clear text; delete it to restore with a key"
                )
            }
            keys = try DataKeys.prepare(in: path, encryption, isEncrypted: false, hasData: false)
        } catch {
            unlockAndClose(lock)
            throw error
        }
        self.lock = lock
        if found?.body != record.body {
            try DataDirectory.replace(Self.fileName, in: path, with: record.body)
        }
    }

    deinit { unlockAndClose(lock) }

    package var isComplete: Bool { record.isComplete }

    /// RocksDB's directory, which is created if necessary.
    package func statePath() throws(ConfigurationError) -> String {
        let state = "\(try DataLayout.stateParent(in: path))/state"
        try DataDirectory.makeDirectory(state)
        return state
    }

    package func openEngine() throws -> any StorageEngine {
        var settings = RocksDBSettings()
        settings.cacheBytes = 32 << 20
        settings.memtableBytes = 4 << 20
        // A large restore writes thousands of tables, and a shell often allows 1,024 open files.
        settings.openFilesMax = 256
        return try RocksDBEngine.open(directory: try statePath(), settings: settings, keys: keys)
    }

    /// Takes over the data keys of a directory of the same restore, whose state is to be copied here.
    package func copyKeys(from other: RestoredDirectory) throws(ConfigurationError) {
        try other.keys?.copy(to: path)
        keys = other.keys
    }

    /// Leaves an encoded policy for the cluster's first leader.
    package func setPolicy(_ policy: Bytes) throws(ConfigurationError) {
        try RestoredPolicy.write(policy, in: path, keys: keys)
    }

    private func checkpointFile(of keyspace: KeyspaceID) -> SensitiveFile {
        SensitiveFile("restoring-\(keyspace)", in: path, keys: keys)
    }

    /// The key through which a keyspace has been loaded. A missing or damaged record only repeats work.
    package func checkpoint(of keyspace: KeyspaceID) -> Bytes? {
        guard let text = try? checkpointFile(of: keyspace).read(),
            let line = text.split(separator: "\n").first, DataDirectory.sealed("\(line)\n") == text
        else { return nil }
        return Hex.decode(String(line))
    }

    package func setCheckpoint(_ key: Bytes, of keyspace: KeyspaceID) throws(ConfigurationError) {
        try checkpointFile(of: keyspace).write(Hex.encode(key) + "\n")
    }

    /// From now on a node may start here. The state must be durable.
    ///
    /// - Parameter created: the replicas that each created keyspace of the restore is to have.
    package func complete(
        created: [KeyspaceID: Int] = [:], shardMaps: [ShardMap] = [],
        settings: ClusterSettings? = nil
    )
        throws(ConfigurationError)
    {
        if !created.isEmpty {
            try RestoredKeyspaces.write(created, shardMaps, in: path, keys: keys)
        }
        if settings?.isEmpty == false { try RestoredSettings.write(settings, in: path, keys: keys) }
        record.isComplete = true
        try DataDirectory.replace(Self.fileName, in: path, with: record.body)
        for keyspace in KeyspaceID.all + created.keys {
            try checkpointFile(of: keyspace).write(nil)
        }
    }

    /// The lowest cluster level of a restored directory, whatever `--max-cluster-level` says.
    static func level(in path: String) throws(ConfigurationError) -> ClusterLevel {
        try Record.read(in: path)?.version == 4 ? .six : .five
    }

    /// The restore that filled the directory; nil if none did.
    static func restoreID(in path: String) throws(ConfigurationError) -> String? {
        guard let record = try Record.read(in: path) else { return nil }
        guard record.isComplete else {
            throw ConfigurationError(
                "--data-dir \(path) holds an unfinished restore; run `spinectl backup restore` "
                    + "again to finish it")
        }
        return record.restoreID
    }
}
