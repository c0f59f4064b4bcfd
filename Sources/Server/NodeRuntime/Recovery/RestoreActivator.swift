import Consensus
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// Activates the keyspaces of an offline restore, after storing its users and roles. The revision jump depends on the
/// time and a password hash on its salt, so both go through the log: states that were restored separately are identical.
final class RestoreActivator: NodeComponent {
    let context: NodeContext
    private let proposer: Proposer
    private let clock: ClusterClock
    private let directory: DataDirectory
    private let isGivenUp = Atomic(false)

    init(_ context: NodeContext, proposer: Proposer, clock: ClusterClock, directory: DataDirectory)
    {
        self.context = context
        self.proposer = proposer
        self.clock = clock
        self.directory = directory
    }

    private var waiting: [RecordStore] {
        stores.values.filter {
            let progress = $0.restoreProgress
            return progress.phase == .verified
                && progress.restoreID.hasPrefix(ShardLoader.restoreIDPrefix)
        }
    }

    /// nil while this member's replica of group 0 cannot be read.
    private var hasPolicy: Bool? { has(RestoredPolicy.recordKey) }

    private func has(_ key: Bytes) -> Bool? {
        do {
            return try stores[.system]?.makeReader().record(key) != nil
        } catch {
            return nil
        }
    }

    /// Returns when no keyspace waits for its activation, or after `giveUp`. The client ports open afterwards.
    func run() async {
        if !waiting.isEmpty {
            logger.notice("restored data will be served once a majority of the members has started")
        }
        let isSecured = stores.values.contains {
            $0.restoreProgress.restoreID.hasSuffix(RestoredPolicy.restoreIDSuffix)
        }
        do throws(ConfigurationError) {
            if isSecured { try await storePolicy() }
            try await storePlacements()
            try await storeSettings()
        } catch {
            return context.fatal("\(error)")
        }
        while !waiting.isEmpty, !isGivenUp.load(ordering: .relaxed) {
            for store in waiting where board.status(of: store.group)?.role == .leader {
                let command = RestoreCommand.activate(
                    restoreID: store.restoreProgress.restoreID, clockMicroseconds: clock.now())
                _ = await proposer.submit(.restore(command), to: store.keyspace)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    /// Returns when this member has applied a policy, or after `giveUp`. Without the file, the policy is already in
    /// the log.
    private func storePolicy() async throws(ConfigurationError) {
        let policy = try RestoredPolicy.read(in: directory.path, keys: directory.keys)
        if policy == nil, hasPolicy != false, waiting.isEmpty { return }
        while hasPolicy != true {
            if isGivenUp.load(ordering: .relaxed) { return }
            if let policy, board.status(of: .system)?.role == .leader {
                _ = await proposer.submit(
                    .operation(.txn(RestoredPolicy.creating(policy))), to: .system)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
        try RestoredPolicy.write(nil, in: directory.path, keys: directory.keys)
    }

    /// Returns when this member has applied the placements of the restore's created keyspaces, or after `giveUp`.
    private func storePlacements() async throws(ConfigurationError) {
        let (placements, maps) = try RestoredKeyspaces.read(
            in: directory.path, keys: directory.keys, founders: context.origin.founders)
        guard !placements.isEmpty else { return }
        while has(RestoredKeyspaces.recordKey) != true {
            if isGivenUp.load(ordering: .relaxed) { return }
            if board.status(of: .system)?.role == .leader {
                _ = await proposer.submit(
                    .operation(.txn(RestoredKeyspaces.creating(placements, maps))), to: .system)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
        try SensitiveFile(RestoredKeyspaces.fileName, in: directory.path, keys: directory.keys)
            .write(nil)
    }

    /// Returns when the groups that the restore left out are closed here and this member has applied the settings, or after `giveUp`.
    private func storeSettings() async throws(ConfigurationError) {
        guard let settings = try RestoredSettings.read(in: directory.path, keys: directory.keys)
        else { return }
        let close = RestoreCommand.begin(
            restoreID: RestoreProgress.notRestoredID,
            .init(revision: .initial, compactRevision: .none), keepsOtherRestore: true)
        while true {
            let open = stores.values.filter {
                settings.notRestored.contains($0.keyspace)
                    && (!$0.keyspace.isPlaced || $0.keyspace.isShard)
                    && $0.restoreProgress.phase == .none && $0.revision == .initial
            }
            if open.isEmpty, has(RestoredSettings.recordKey) == true { break }
            if isGivenUp.load(ordering: .relaxed) { return }
            for store in open where board.status(of: store.group)?.role == .leader {
                _ = await proposer.submit(.restore(close), to: store.keyspace)
            }
            if open.isEmpty, board.status(of: .system)?.role == .leader {
                _ = await proposer.submit(
                    .operation(.txn(RestoredSettings.creating(settings))), to: .system)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
        try RestoredSettings.write(nil, in: directory.path, keys: directory.keys)
    }

    func giveUp() { isGivenUp.store(true, ordering: .relaxed) }
}
