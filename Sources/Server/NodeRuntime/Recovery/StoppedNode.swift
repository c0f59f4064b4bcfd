import EarlierTerms
import Foundation
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine

/// The records of a node that is not running. Its directory is evidence, and is never written to: the log is replayed
/// onto a scratch copy of the state, whose table files are symbolic links.
package final class StoppedNode {
    package let cluster: ClusterID
    package let member: NodeID
    /// Entries that were replayed although the node did not know them to be committed.
    package private(set) var unconfirmedEntries = 0
    package private(set) var warnings: [String] = []

    private let path: String
    private let scratch: String
    private let keys: DataKeys?
    private let lock: Int32
    private var engine: RocksDBEngine?

    /// - Parameters:
    ///   - scratch: an empty directory, which the caller deletes.
    ///   - encryption: needed if the directory is encrypted. The scratch copy is then encrypted too.
    package init(
        path: String, scratch: String, encryption: EncryptionSettings? = nil
    ) throws(ConfigurationError) {
        let identity = try DataDirectory.readIdentity(in: path)
        (cluster, member) = (identity.cluster, identity.node)
        keys = try DataKeys.unlock(in: path, encryption, isEncrypted: identity.isEncrypted)
        self.path = URL(fileURLWithPath: path).path
        self.scratch = scratch
        lock = open("\(path)/lock", O_RDONLY | O_CLOEXEC)
        guard lock < 0 || flock(lock, LOCK_EX | LOCK_NB) == 0 else {
            throw ConfigurationError(
                "--data-dir \(path) is in use by spined; stop it first, or use --stale instead")
        }
    }

    deinit { if lock >= 0 { unlockAndClose(lock) } }

    /// The keyspaces of which the node has replicas, with `system` first.
    package func keyspaces() throws(ConfigurationError) -> [KeyspaceID] {
        let builtIn = try ClusterOrigin.read(in: path).map(GroupSetup.keyspaces) ?? KeyspaceID.all
        return try builtIn
            + ReplicaList.read(in: path).live.map(\.keyspace).sorted { $0.name < $1.name }
    }

    /// The encoded policy of users and roles; nil if there has never been one.
    package func policy(in system: RecordReader) throws -> Bytes? {
        try system.record(RestoredPolicy.recordKey)?.value
    }

    /// The placements of the created keyspaces that exist, as the node knew them.
    package func placements(in system: RecordReader) throws -> [Placement] {
        try PlacementRecords.read(system).get().placements.filter {
            !$0.isDeleted && $0.origin != .restoring
        }
    }

    package func shardMaps(in system: RecordReader) throws -> [ShardMap] {
        try PlacementRecords.read(system).get().shardMaps
    }

    /// Call it once. The readers must be released before `close`.
    package func readers(of keyspaces: [KeyspaceID]) throws -> [RecordReader] {
        let mark = try RebuildMark.read(in: path)
        if let lost = keyspaces.first(where: { mark.isEverything || mark.groups.contains($0.group) }
        ) {
            throw ConfigurationError(
                "--data-dir \(path): the node had discarded its copy of keyspace \(lost) as "
                    + "damaged; use another member's directory")
        }
        if try !Dispute.read(in: path, keys: keys).isEmpty {
            warnings.append("this node's records differed from the other members'")
        }
        try mirror("\(try DataLayout.stateParent(in: path))/state")
        var settings = RocksDBSettings()
        settings.createIfMissing = false
        settings.cacheBytes = 128 << 20
        settings.memtableBytes = 16 << 20
        let engine = try RocksDBEngine.open(
            directory: "\(scratch)/state", settings: settings, keys: keys)
        self.engine = engine
        let replicas = try ReplicaList.read(in: path)
        let stores = try keyspaces.map {
            try RecordStore(
                engine: engine, group: $0.group, keyspace: $0,
                startRevision: replicas.startRevision(of: $0),
                startsClosed: replicas.startsClosed($0), retiredTerms: .fhir)
        }
        do {
            try replay(onto: stores)
        } catch let error as RecordStoreError {
            throw error
        } catch {
            warnings.append("the log cannot be replayed, so recent writes are missing: \(error)")
        }
        try RecordStore.finishDecidedTransactions(among: stores)
        return try stores.map { try $0.makeReader(once: true) }
    }

    package func close() { try? engine?.close(flushing: false) }

    private func mirror(_ source: String) throws {
        let files = FileManager.default
        try files.createDirectory(atPath: "\(scratch)/state", withIntermediateDirectories: false)
        for file in try DataLayout.names(in: source)
        where !["lost+found", "reserve"].contains(file) {
            let (from, to) = ("\(source)/\(file)", "\(scratch)/state/\(file)")
            if file.hasSuffix(".sst") {
                try files.createSymbolicLink(atPath: to, withDestinationPath: from)
            } else {
                try files.copyItem(atPath: from, toPath: to)
                chmod(to, 0o600)
            }
        }
    }

    /// RocksDB has no WAL, so after a crash the newest writes are only in the log. Its uncommitted tail is replayed
    /// too: the leader may have acknowledged those entries before this node learned of it.
    private func replay(onto stores: [RecordStore]) throws {
        let device = try FileLogDevice(directory: "\(path)/log", reserve: nil, isReadOnly: true)
        let (log, groups, _) = try ReplicatedLog.open(
            device: device,
            identity: LogIdentity(
                cluster: cluster, node: try DataDirectory.readIdentity(in: path).node),
            settings: LogSettings(requireExisting: true, salvagesDamage: true),
            cipher: keys.map(LogCipher.init))
        for store in stores {
            guard let known = groups[store.group], !known.isUntrusted else {
                warnings.append(
                    "the log has lost keyspace \(store.keyspace): recent writes are missing")
                continue
            }
            let committed = max(known.hardState.commitIndex, store.appliedIndex)
            while store.appliedIndex < known.lastIndex {
                guard
                    let entries = try? log.entries(
                        of: store.group, from: store.appliedIndex.next, through: known.lastIndex,
                        maxBytes: 4 << 20), entries[0].term >= store.appliedTerm
                else {
                    warnings.append(
                        "the log of keyspace \(store.keyspace) is unreadable from entry "
                            + "\(store.appliedIndex.next) to \(known.lastIndex): those writes are missing"
                    )
                    break
                }
                _ = try store.apply(entries)
                guard store.keyspace != .system else { continue }
                unconfirmedEntries += entries.count { entry in
                    if case .command = entry.payload { entry.index > committed } else { false }
                }
            }
        }
    }
}
