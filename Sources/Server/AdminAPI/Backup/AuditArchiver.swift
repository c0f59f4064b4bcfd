import AccessControl
import AccessModel
import AuditTrail
import BackupRepository
import Consensus
import Cryptography
import Logging
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading
import Transfers

/// Looks after the audit chains of each group that this member leads, `system` included: copies them to the backup
/// repository, anchors them and trims them. The leader of `system` also creates the audit groups.
package final class AuditArchiver: Sendable {
    private static let pollInterval: Duration = .seconds(1)
    /// A group's history is erased after each trim, and when it is this long. It would otherwise keep every trimmed
    /// block and every earlier head.
    private static let revisionsMax: Int64 = 10_000

    private struct Health {
        var uncopied: UInt64 = 0
        /// The last attempt to copy failed.
        var isFailing = false
        /// The group refused the last trim, or the note of a copy.
        var isRefused = false
    }

    /// A leader's, for one term.
    private struct Memory {
        var settledAt: [Revision?]?
        /// The count of `Store.changes` at `settledAt`.
        var settledChanges: UInt64 = 0
        var backup = BackupRecordsCache()
        var pausedUntil = ContinuousClock.now
        /// The repository that the log has been told of.
        var announced: String?
        /// The repository and name of the last `AuditEndorsement`.
        var endorsed: [String] = []
    }

    private struct AnchorMemory {
        var settledAt: [Revision?]?
        var anchored: AuditRetention.Anchored<AuditAnchor>?
    }

    private let store: any Store
    private let access: AccessController
    private let logger: Logger
    private let health = Mutex<[KeyspaceID: Health]>([:])

    package init(store: any Store, access: AccessController, logger: Logger) {
        self.store = store
        self.access = access
        self.logger = logger
    }

    package func metrics() -> String {
        let all: [Health] = health.withLock { Array($0.values) }
        return MetricLine.text([
            .gauge(
                "spine_audit_uncopied_blocks",
                "Audit blocks that the backup repository lacks; 0 unless this member archives.",
                all.reduce(0) { $0 + $1.uncopied }),
            .gauge(
                "spine_audit_copy_failing",
                "1 while this member fails to copy audit blocks to the backup repository, or to trim them.",
                all.contains { $0.isFailing || $0.isRefused }),
        ])
    }

    /// Until the task is cancelled.
    package func run() async {
        await withDiscardingTaskGroup { tasks in
            tasks.addTask { await self.run(.system) }
            tasks.addTask { await self.createGroups() }
            var absent: [KeyspaceID] = (1...KeyspaceID.auditGroupsMax).map(
                KeyspaceID.init(auditGroup:))
            while await Ticker.sleep(about: Self.pollInterval) {
                for group in absent where store.location(of: group) == .here {
                    absent.removeAll { $0 == group }
                    tasks.addTask { await self.run(group) }
                    tasks.addTask { await self.anchorChains(of: group) }
                }
            }
        }
    }

    private func createGroups() async {
        let loop = LeaderLoop(every: Self.pollInterval) { [store] in
            store.status(of: .system)?.ledTerm
        }
        await loop.run(remembering: ()) { _ in
            for number in stride(from: 1, through: access.policy.auditGroups, by: 1) {
                let group = KeyspaceID(auditGroup: number)
                guard store.location(of: group) == .unknown else { continue }
                try await store.change(.create(group, replicas: 3, allowsFewer: true), .system)
                    .get()
            }
        } whileFollowing: {
        } logFailure: {
            logger.warning(
                "failed to create an audit group; retrying", metadata: ["cause": "\($0)"])
            return true
        }
    }

    private func loop(of keyspace: KeyspaceID) -> LeaderLoop<Term> {
        LeaderLoop(every: Self.pollInterval) { [store] in
            store.location(of: keyspace) == .here ? store.status(of: keyspace)?.ledTerm : nil
        }
    }

    private func run(_ keyspace: KeyspaceID) async {
        var nextCopy = ContinuousClock.now
        await loop(of: keyspace).run(remembering: Memory()) { memory in
            // The settings are in `system`.
            let revisions: [Revision?] = [keyspace, .system].map(store.revision(of:))
            let changes: UInt64 = store.changes.count
            guard revisions != memory.settledAt || changes != memory.settledChanges,
                memory.pausedUntil <= .now
            else { return }
            do {
                if try await step(keyspace, &memory, nextCopy: &nextCopy) {
                    (memory.settledAt, memory.settledChanges) = (revisions, changes)
                }
                health.withLock { $0[keyspace]?.isRefused = false }
            } catch NodeError.refused(let refusal) {
                health.withLock { $0[keyspace, default: Health()].isRefused = true }
                logger.error(
                    "failed to trim the audit log or to note its copy; retrying in a minute",
                    metadata: ["keyspace": "\(keyspace)", "cause": "\(refusal)"])
                // Each attempt to trim adds an entry.
                memory.pausedUntil = .now + .seconds(60)
            } catch let error where !(error is NodeError) && !Task.isCancelled {
                health.withLock { $0[keyspace, default: Health()].isFailing = true }
                throw error
            }
        } whileFollowing: {
            health.withLock { $0[keyspace] = nil }
        } logFailure: { error in
            guard !(error is NodeError) else { return false }
            logger.error(
                "the audit log cannot be copied to the backup repository",
                metadata: ["keyspace": "\(keyspace)", "cause": "\(error)"])
            return true
        }
    }

    /// Empty if the keyspace is a deleted group.
    private func chains(of keyspace: KeyspaceID, _ settings: BackupSettings?) async throws
        -> [AuditCopier]
    {
        let group: AuditChain? =
            keyspace == .system
            ? .system
            : try await access.auditReplicas.groups(linearizable: false).first {
                $0.keyspace == keyspace
            }
        guard let group else { return [] }
        return try await AuditRecords.all(in: group, .serializable, from: store).map {
            AuditCopier($0, settings, store)
        }
    }

    /// Repairs the chains, and ends replaced keys in them.
    ///
    /// - Returns: true if that has added a block.
    private func maintain(_ chains: [AuditCopier]) async throws -> Bool {
        var hasGrown = false
        for chain in chains {
            try await access.auditReplicas.repair(chain.records)
            if try await access.auditReplicas.endReplacedKey(in: chain.records) { hasGrown = true }
        }
        return hasGrown
    }

    /// - Returns: true if nothing is left to do.
    private func step(
        _ keyspace: KeyspaceID, _ memory: inout Memory, nextCopy: inout ContinuousClock.Instant
    ) async throws -> Bool {
        let settings: BackupSettings? = try await memory.backup.read(from: store).settings
        var chains = try await self.chains(of: keyspace, settings)
        // Before the copy, which must not end with a replaced key.
        if try await maintain(chains) { chains = try await self.chains(of: keyspace, settings) }
        func noteHealth() -> Bool {
            let uncopied: UInt64 = chains.reduce(0) { $0 + $1.uncopied }
            health.withLock {
                $0[keyspace, default: Health()].uncopied = uncopied
                if uncopied == 0 { $0[keyspace]?.isFailing = false }
            }
            return uncopied == 0
        }
        if !noteHealth(), let settings, nextCopy <= .now {
            nextCopy = .now + .seconds(settings.archiveIntervalSeconds)
            if keyspace == .system, chains.contains(where: \.hasMoved),
                memory.announced != settings.repository
            {
                let entry = AuditAnchor.entry(
                    movingTo: AuditAnchor.id(ofRepository: settings.repository))
                guard await access.audit.appendDurably(entry) else { return false }
                memory.announced = settings.repository
            }
            if keyspace == .system { try await endorseSigner(settings, &memory) }
            for index in chains.indices { try await chains[index].copy() }
        }
        let isCopied: Bool = noteHealth()
        guard !chains.isEmpty else { return true }
        let shares: [UInt64] = AuditRetention.shares(
            of: access.policy.auditBytesKept, among: chains.map(\.storedBytes))
        var hasTrimmed = false
        for index in chains.indices {
            while let last = try await chains[index].lastToTrim(keeping: shares[index]) {
                // Recorded first: a verifier accepts a floor only if the signed log vouches for it.
                let entry: AuditEntry =
                    keyspace == .system
                    ? AuditEntry(trimmingThrough: last.sequence)
                    : AuditAnchor.entry(
                        of: [try await chains[index].anchor(floor: last.sequence)].compactMap(
                            \.self))
                guard await access.audit.appendDurably(entry) else { return false }
                try await chains[index].trim(through: last)
                hasTrimmed = true
            }
        }
        try await eraseHistory(of: keyspace, hasTrimmed: hasTrimmed)
        return isCopied
    }

    private func endorseSigner(_ settings: BackupSettings, _ memory: inout Memory) async throws {
        let audit = try await ClusterKey.audit.current(in: store).key().signer
        let backup = try await ClusterKey.backup.current(in: store).key()
        let name: String = AuditEndorsement.key(of: audit, by: backup.signer, at: store.now)
        guard memory.endorsed != [settings.repository, name] else { return }
        // An object of that name is a previous leader's.
        _ = try await RepositoryLocation(parsing: settings.repository).openExisting().create(
            name, try await AuditEndorsement.file(of: audit, by: backup),
            lock: try settings.policy().lock(
                keepingUntil: store.now.adding(seconds: settings.keepSeconds)))
        memory.endorsed = [settings.repository, name]
    }

    /// Has its own loop, so that a slow or failing repository delays no anchor.
    private func anchorChains(of keyspace: KeyspaceID) async {
        await loop(of: keyspace).run(remembering: AnchorMemory()) { memory in
            let revisions: [Revision?] = [keyspace, .system].map(store.revision(of:))
            guard revisions != memory.settledAt else { return }
            let settings = try await BackupRecords.read(.serializable, store, .system).settings
            let chains = try await self.chains(of: keyspace, settings)
            let isAnchored: Bool = try await anchor(chains, &memory.anchored)
            if try await !maintain(chains), isAnchored { memory.settledAt = revisions }
        } whileFollowing: {
        } logFailure: {
            logger.warning(
                "failed to anchor or maintain audit chains; retrying",
                metadata: ["keyspace": "\(keyspace)", "cause": "\($0)"])
            return true
        }
    }

    /// - Returns: true if the newest anchors name the chains as they are.
    private func anchor(
        _ chains: [AuditCopier], _ last: inout AuditRetention.Anchored<AuditAnchor>?
    )
        async throws -> Bool
    {
        var anchors: [AuditAnchor] = []
        for chain in chains { anchors += try await chain.anchors() }
        let now = AuditRetention.Anchored(
            anchors, copies: chains.map(\.copyIdentity),
            time: store.now,
            systemBytes: try await AuditRecords.read(.system, .serializable, from: store).head?
                .storedBytes ?? 0)
        guard now.isDue(after: last, kept: access.policy.auditBytesKept) else {
            return anchors == last?.anchors ?? []
        }
        guard await access.audit.appendDurably(AuditAnchor.entry(of: anchors)) else { return false }
        last = now
        return true
    }

    private func eraseHistory(of keyspace: KeyspaceID, hasTrimmed: Bool) async throws {
        let context = RequestContext.system.with(keyspace)
        let (revision, floor) = try await store.reading(.serializable, context) {
            ($0.revision, $0.historyFloor)
        }
        guard hasTrimmed || revision.rawValue - floor.rawValue > Self.revisionsMax else { return }
        let command = RetentionCommand.set(.revisions(1), erasesHistory: true)
        _ = try await store.submit(.retention(command), context).get()
    }
}
