import AccessModel
import BackupRepository
import Foundation
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Threading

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
        batchBytes: Int = 256 << 20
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

    package func run(into paths: [String], encryption: EncryptionSettings? = nil) async throws {
        guard administrator != nil || source.policy == nil else { throw Administrator.missing }
        let policy = try administrator?.policy(restoring: source.policy).encoded
        var created: [KeyspaceID: Int] = [:]
        for keyspace in source.keyspaces { created[keyspace.id] = keyspace.replicas }
        let maps = try source.shardMaps()
        // RocksDB creates its files with 0644.
        umask(0o077)
        let directories = try paths.map {
            try RestoredDirectory(path: $0, restoreID: id, encryption: encryption)
        }
        guard let first = directories.first else { return }
        // A repeated run may have another password, which then replaces the earlier one everywhere.
        for directory in directories where directory === first || directory.isComplete {
            if let policy { try directory.setPolicy(policy) }
        }
        if !first.isComplete {
            let engine = try first.openEngine()
            do {
                try await load(engine, first)
            } catch {
                try? engine.close()
                throw error
            }
            try engine.close()
            try first.complete(created: created, shardMaps: maps)
        }
        for directory in directories.dropFirst() where !directory.isComplete {
            workspace.note("copying to \(directory.path)")
            try directory.copyKeys(from: first)
            try Self.copy(try first.statePath(), to: try directory.statePath())
            if let policy { try directory.setPolicy(policy) }
            try directory.complete(created: created, shardMaps: maps)
        }
    }

    /// While one group is loaded, the other cores check and index those before it.
    private func load(_ engine: any StorageEngine, _ directory: RestoredDirectory) async throws {
        let meter = RestoreMeter(source.keyspaces, passes: 2, workspace: workspace)
        try await withThrowingTaskGroup(of: Void.self) { checks in
            var running = 0
            for keyspace in source.keyspaces {
                guard try await load(keyspace, engine, directory, meter) else { continue }
                if running == ProcessInfo.processInfo.activeProcessorCount {
                    try await checks.next()
                } else {
                    running += 1
                }
                checks.addTask { [id, workspace, path = directory.path] in
                    try await offload {
                        try Self.install(keyspace, as: id, engine, path, meter, workspace)
                    }
                }
            }
            while try await checks.next() != nil {}
        }
    }

    /// - Returns: false if an earlier run has installed the group.
    private func load(
        _ keyspace: RestoredKeyspace, _ engine: any StorageEngine, _ directory: RestoredDirectory,
        _ meter: RestoreMeter
    ) async throws -> Bool {
        let resumed = directory.checkpoint(of: keyspace.id)
        let loader = ShardLoader(
            engine: engine, keyspace: keyspace.id, checkpoint: resumed, batchBytes: batchBytes)
        guard try !loader.isInstalled() else {
            meter.resumed(2 &* keyspace.rowCount)
            return false
        }
        if resumed != nil {
            workspace.note("keyspace \(keyspace.id): resuming from the last checkpoint")
        }
        let stream = try source.rows(of: keyspace.id, skippingThrough: resumed)
        var (recorded, loaded) = (resumed, UInt64(0))
        func record() throws {
            guard let checkpoint = loader.checkpoint, checkpoint != recorded else { return }
            try directory.setCheckpoint(checkpoint, of: keyspace.id)
            recorded = checkpoint
        }
        while let piece = try await stream.next() {
            try Task.checkCancellation()
            let count = try loader.add(try resumed.map { try Self.rows(piece, after: $0) } ?? piece)
            try record()
            loaded += count
            meter.add(count)
        }
        try loader.flush()
        try record()
        meter.resumed(keyspace.rowCount - min(loaded, keyspace.rowCount))
        return true
    }

    /// Reads a loaded group back, and builds its other tables. Blocks.
    private static func install(
        _ keyspace: RestoredKeyspace, as id: String, _ engine: any StorageEngine, _ path: String,
        _ meter: RestoreMeter, _ workspace: Workspace
    ) throws {
        let loader = ShardLoader(
            engine: engine, keyspace: keyspace.id, checkpoint: nil, batchBytes: .max)
        let derived = ExternalSorter(scratch: workspace.scratch)
        var checked: UInt64 = 0
        let found = try loader.readBack(
            restoreID: id, point: keyspace.point, metadata: keyspace.metadata
        ) {
            meter.add($0 - checked)
            checked = $0
        } emit: {
            try derived.add(key: $0[...], value: $1[...])
        }
        meter.add(found.rowCount - checked)
        guard found.rowCount == keyspace.rowCount, found.digest == keyspace.digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.id): \(found.rowCount) versions with digest \(found.digest) were restored, and the "
                    + "backup states \(keyspace.rowCount) with \(keyspace.digest); delete \(path)"
            )
        }
        let cursor = try derived.cursor()
        var done = 0
        try loader.install {
            done += 1
            if done % 4_096 == 0 {
                workspace.progress("indexing \(keyspace.id)", done, of: derived.count)
            }
            return try cursor.next().map { (Bytes($0.key), Bytes($0.value)) }
        }
    }

    private static func rows(_ piece: Bytes, after key: Bytes) throws -> Bytes {
        var rest = piece[...]
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            if compareBytes(row.key, key[...]) > 0 {
                return Bytes(piece[row.encoded.startIndex...])
            }
        }
        return []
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
