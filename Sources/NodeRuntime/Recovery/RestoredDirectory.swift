import Glibc
import Primitives
import RecordModel
import RocksDBEngine
import StorageEngine

/// A data directory that an offline restore fills before the node's first start
/// (docs/formats/data-directory.md, "restored"). It is locked while this object exists.
package final class RestoredDirectory {
    private static let fileName = "restored"

    /// The file `restored`.
    private struct Record {
        var restoreID: String
        var isComplete = false

        var body: String { "version 1\nrestore \(restoreID)\ncomplete \(isComplete ? 1 : 0)\n" }

        static func read(in path: String) throws(ConfigurationError) -> Record? {
            guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return nil }
            let words = text.split(whereSeparator: \.isWhitespace)
            if words.count > 5 {
                let record = Record(restoreID: String(words[3]), isComplete: words[5] == "1")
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

    /// Creates the directory, or takes one that is empty or holds an earlier attempt at the same restore.
    package init(path: String, restoreID: String) throws(ConfigurationError) {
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
                    + "repeat that restore with the same --to-time")
        }
        self.path = path
        record = found ?? Record(restoreID: restoreID)
        lock = try DataDirectory.takeLock(path)
        if found == nil { try DataDirectory.replace(Self.fileName, in: path, with: record.body) }
    }

    deinit { close(lock) }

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
        return try RocksDBEngine.open(directory: try statePath(), settings: settings)
    }

    /// The key through which a keyspace has been loaded. A missing or damaged record only repeats work.
    package func checkpoint(of keyspace: KeyspaceID) -> Bytes? {
        guard let text = try? DataDirectory.readFile("\(path)/restoring-\(keyspace)"),
            let line = text.split(separator: "\n").first, DataDirectory.sealed("\(line)\n") == text
        else { return nil }
        return Hex.decode(String(line))
    }

    package func setCheckpoint(_ key: Bytes, of keyspace: KeyspaceID) throws(ConfigurationError) {
        try DataDirectory.replace("restoring-\(keyspace)", in: path, with: Hex.encode(key) + "\n")
    }

    /// From now on a node may start here. The state must be durable.
    package func complete() throws(ConfigurationError) {
        record.isComplete = true
        try DataDirectory.replace(Self.fileName, in: path, with: record.body)
        for keyspace in KeyspaceID.all {
            try DataDirectory.remove("restoring-\(keyspace)", in: path)
        }
    }

    /// The restore that filled the directory; nil if none did.
    static func restoreID(in path: String) throws(ConfigurationError) -> String? {
        guard let record = try Record.read(in: path) else { return nil }
        guard record.isComplete else {
            throw ConfigurationError(
                "--data-dir \(path) holds an unfinished restore; run `spinectl snapshot restore` "
                    + "again to finish it")
        }
        return record.restoreID
    }
}
