import RecordModel
import RocksDBEngine
import StorageEngine

/// A data directory before its node is opened, as the target `Migrations` works on it.
package struct StoppedDirectory {
    /// Names the last start that followed a finished migration, while the level is below 6
    /// (docs/formats/data-directory.md). Release 0.5.0 ignores the file, and its start outdates it.
    static let markName: String = "upgraded"

    package let path: String
    private let configuration: NodeConfiguration
    /// nil until the first start on an offline restore.
    private let identity: DataDirectory.Identity?

    /// The level that the directory records; nil if no member has run on it.
    package var level: ClusterLevel? { identity?.isInitialized == true ? identity?.level : nil }

    /// nil for an empty directory, and for one whose data will not be served.
    package init?(_ configuration: NodeConfiguration) throws(ConfigurationError) {
        (self.configuration, path) = (configuration, configuration.dataDirectory)
        guard !RejoinMark.exists(in: path), try DataDirectory.readFile("\(path)/removed") == nil
        else { return nil }
        let hasIdentity: Bool = try DataDirectory.readFile("\(path)/identity") != nil
        identity = hasIdentity ? try DataDirectory.readIdentity(in: path) : nil
        if !hasIdentity, try RestoredDirectory.restoreID(in: path) == nil { return nil }
        // This fails with the error of any start.
        unlockAndClose(try DataDirectory.takeLock(path))
    }

    /// Keeps other processes out while `body` runs.
    package func locked(_ body: () throws -> Void) throws {
        let lock: Int32 = try DataDirectory.takeLock(path)
        defer { unlockAndClose(lock) }
        try body()
    }

    // MARK: The mark

    package func isMigrated() throws(ConfigurationError) -> Bool {
        guard let identity, identity.level >= .oldest else { return false }
        if identity.level >= .six { return true }
        return try DataDirectory.readFile("\(path)/\(Self.markName)")
            == DataDirectory.sealed(Self.mark(identity))
    }

    /// Stores the mark, and raises the directory's version so that older releases refuse it.
    package func markMigrated() throws(ConfigurationError) {
        guard var identity else { return }
        // The version comes last. Without the mark, it would pass the directory off as one of release 0.5.0.
        try Self.renewMark(for: identity, in: path)
        guard identity.level < .oldest else { return }
        identity.level = .oldest
        try DataDirectory.writeIdentity(identity, path: path)
    }

    static func renewMark(for identity: DataDirectory.Identity, in path: String)
        throws(ConfigurationError)
    {
        guard identity.level < .six else { return try DataDirectory.remove(markName, in: path) }
        try DataDirectory.replace(markName, in: path, with: mark(identity))
    }

    private static func mark(_ identity: DataDirectory.Identity) -> String {
        "version 1\ndirectory \(String(identity.directory, radix: 16))\nincarnation \(identity.incarnation)\n"
    }

    // MARK: The state

    package var isStateVolume: Bool { DataLayout.isVolume("\(path)/state", in: path) }

    package static func sync(_ folder: String) throws(ConfigurationError) {
        try DataDirectory.syncDirectory(folder)
    }

    /// Fails, as any start does, if the master key is missing or wrong.
    package func keys() throws(ConfigurationError) -> (any FileKeys)? {
        try DataKeys.unlock(
            in: path, configuration.encryption, isEncrypted: identity?.isEncrypted ?? false)
    }

    /// nil if the state has yet to be created, or is about to be set aside.
    package func openEngine() throws -> RocksDBEngine? {
        let parent: String = try DataLayout.stateParent(in: path)
        guard try DataDirectory.readFile("\(parent)/state/CURRENT") != nil,
            try !RebuildMark.read(in: path).isEverything
        else { return nil }
        var settings: RocksDBSettings = configuration.engineSettings
        settings.createIfMissing = false
        let reserves: [SpaceReserve] = [parent, path].map(SpaceReserve.init)
        return try RocksDBEngine.open(
            directory: "\(parent)/state", settings: settings, keys: try keys(),
            makeRoom: { bytes, isUrgent in isUrgent && reserves.contains { $0.release(bytes) } })
    }
}
