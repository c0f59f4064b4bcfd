import AccessModel
import BackupRepository
import Foundation
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import StorageEngine
import StoreAPI

/// Restores into the data directories of nodes that have never run, by ingesting table files.
///
/// Every directory gets the same state, also from separate runs. A node starts only from a directory that is complete.
package struct OfflineRestore {
    private let source: any RestoreSource
    private let administrator: Administrator?
    private let workspace: Workspace
    /// Bytes of rows between two checkpoints.
    private let batchBytes: Int

    /// - Parameter administrator: turns authentication on. A backup with users needs one.
    package init(
        _ source: any RestoreSource, administrator: Administrator? = nil, workspace: Workspace,
        batchBytes: Int = 32 << 20
    ) {
        self.source = source
        self.administrator = administrator
        self.workspace = workspace
        self.batchBytes = batchBytes
    }

    private var id: String {
        ShardLoader.restoreIDPrefix + source.id
            + (administrator == nil ? "" : RestoredPolicy.restoreIDSuffix)
    }

    package func run(
        into paths: [String], encryption: EncryptionSettings? = nil, allowsUnencrypted: Bool = false
    ) async throws {
        guard administrator != nil || source.policy == nil else { throw Administrator.missing }
        let restored = try administrator?.policy(restoring: source.policy)
        let policy = restored?.encoded
        let dropsEncryption = encryption == nil && source.settings?.isEncrypted == true
        guard !dropsEncryption || allowsUnencrypted else {
            throw ClusterSettings.clearRestoreRefusal(remedy: "give --encryption-key-file")
        }
        let scope = try RestoreScope(source, dropsEncryption: dropsEncryption)
        try await scope.findServiceBases(workspace)
        scope.announce(to: workspace)
        var created: [KeyspaceID: Int] = [:]
        for keyspace in scope.keyspaces { created[keyspace.id] = keyspace.replicas }
        let maps = scope.maps
        for map in maps {
            for shard in map.groups { created[shard] = map.replicas }
        }
        // RocksDB creates its files with 0644.
        umask(0o077)
        let directories = try paths.map {
            try RestoredDirectory(
                path: $0, restoreID: id,
                encryption: encryption)
        }
        guard let first = directories.first else { return }
        // A repeated run may have another password, which then replaces the earlier one everywhere.
        for directory in directories where directory === first || directory.isComplete {
            if let policy { try directory.setPolicy(policy) }
        }
        var settings: ClusterSettings? = scope.settings
        // An etcd snapshot starts a cluster that is new to FHIR.
        if settings == nil, !scope.keyspaces.contains(where: { $0.id.isFHIR && $0.rowCount > 0 }) {
            settings = ClusterSettings()
            settings?.values[.timeZone] = ClusterSettings.newTimeZone
        }
        if !first.isComplete {
            let engine = try first.openEngine()
            do {
                try await ParallelLoad(
                    scope, as: id, into: engine, of: first, batchBytes: batchBytes, workspace
                ).run(scope.keyspaces)
            } catch {
                try? engine.close()
                throw error
            }
            try engine.close()
            try first.complete(created: created, shardMaps: maps, settings: settings)
        }
        for directory in directories.dropFirst() where !directory.isComplete {
            workspace.note("copying to \(directory.path)")
            try directory.copyKeys(from: first)
            try Self.copy(try first.statePath(), to: try directory.statePath())
            if let policy { try directory.setPolicy(policy) }
            try directory.complete(created: created, shardMaps: maps, settings: settings)
        }
    }

    /// Real copies, so that damage to one replica's file does not reach the others.
    private static func copy(_ source: String, to destination: String) throws {
        let files = FileManager.default
        for name in try files.contentsOfDirectory(atPath: destination) {
            try files.removeItem(atPath: "\(destination)/\(name)")
        }
        for name in try files.contentsOfDirectory(atPath: source) {
            try files.copyItem(atPath: "\(source)/\(name)", toPath: "\(destination)/\(name)")
            try sync("\(destination)/\(name)")
        }
        try sync(destination)
    }

    private static func sync(_ path: String) throws {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        defer { if descriptor >= 0 { close(descriptor) } }
        guard descriptor >= 0, fsync(descriptor) == 0 else { throw Workspace.failure("sync", path) }
    }
}
