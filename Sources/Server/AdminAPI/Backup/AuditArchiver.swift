import AccessControl
import AccessModel
import AuditTrail
import BackupRepository
import Consensus
import Logging
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading
import Transfers

/// While this member leads the `system` keyspace, copies the audit log to the backup repository and trims it to the
/// policy's size. While backups are enabled, a block is trimmed only after it has been copied.
package final class AuditArchiver: Sendable {
    private static let pollInterval: Duration = .seconds(1)
    /// The history of the `system` keyspace is erased after each trim, and when it is this long. It would otherwise keep
    /// every trimmed block and every earlier head.
    private static let systemRevisionsMax: Int64 = 10_000

    private let store: any Store
    private let access: AccessController
    private let logger: Logger
    private let uncopied = Atomic<UInt64>(0)
    /// The last attempt to copy failed.
    private let isCopyFailing = Atomic(false)

    package init(store: any Store, access: AccessController, logger: Logger) {
        self.store = store
        self.access = access
        self.logger = logger
    }

    package func metrics() -> String {
        MetricLine.text([
            .gauge(
                "spine_audit_uncopied_blocks",
                "Audit blocks that the backup repository lacks; 0 unless this member archives.",
                uncopied.load(ordering: .relaxed)),
            .gauge(
                "spine_audit_copy_failing",
                "1 while this member fails to copy audit blocks to the backup repository.",
                isCopyFailing.load(ordering: .relaxed)),
        ])
    }

    /// Until the task is cancelled.
    package func run() async {
        let loop = LeaderLoop(every: Self.pollInterval) { [store] in
            store.status(of: .system)?.ledTerm
        }
        var nextCopy = ContinuousClock.now
        await loop.run(remembering: Revision?.none) { settledAt in
            let revision = store.revision(of: .system)
            guard revision != settledAt else { return }
            do {
                if try await step(nextCopy: &nextCopy) { settledAt = revision }
            } catch let error where !(error is NodeError) && !Task.isCancelled {
                isCopyFailing.store(true, ordering: .relaxed)
                throw error
            }
        } whileFollowing: {
            uncopied.store(0, ordering: .relaxed)
            isCopyFailing.store(false, ordering: .relaxed)
        } logFailure: { error in
            guard !(error is NodeError) else { return false }
            logger.error(
                "the audit log cannot be copied to the backup repository",
                metadata: ["cause": "\(error)"])
            return true
        }
    }

    /// - Returns: true if nothing is left to do.
    private func step(nextCopy: inout ContinuousClock.Instant) async throws -> Bool {
        let records = try await AuditRecords.read(.serializable, from: store)
        guard let head = records.head else { return true }
        let settings = try await BackupRecords.read(.serializable, store, .system).settings
        var copied = AuditRetention.copied(
            to: settings?.repository, noted: records.copied, floor: records.floor?.sequence ?? 0,
            head: head.sequence)
        if let settings {
            uncopied.store(head.sequence - min(copied, head.sequence), ordering: .relaxed)
            if copied < head.sequence, nextCopy <= .now {
                nextCopy = .now + .seconds(settings.archiveIntervalSeconds)
                while copied < head.sequence { copied = try await copy(after: copied, settings) }
            }
        }
        uncopied.store(head.sequence - min(copied, head.sequence), ordering: .relaxed)
        if copied >= head.sequence { isCopyFailing.store(false, ordering: .relaxed) }
        var hasTrimmed = false
        while try await trim(through: copied) { hasTrimmed = true }
        try await eraseHistory(hasTrimmed: hasTrimmed)
        return copied >= head.sequence
    }

    /// - Returns: the last block that the repository now has.
    private func copy(after sequence: UInt64, _ settings: BackupSettings) async throws -> UInt64 {
        let page = try await AuditRecords.page(
            .serializable, after: sequence, blocksMax: AuditObject.blocksMax,
            bytesMax: AuditObject.bytesTarget, from: store)
        if let first = page.blocks.first, let last = page.blocks.last {
            let policy = try settings.policy()
            let file = try await offload(isBackground: true) {
                try AuditObject.seal(
                    page.blocks, succession: try page.succession(), to: policy.recipients)
            }
            let key = AuditObject.key(
                first: try AuditCheckpoint(prefixOf: first),
                last: try AuditCheckpoint(prefixOf: last), succession: try page.succession())
            // An object of that name is a previous leader's copy of the same blocks.
            _ = try await RepositoryLocation(parsing: settings.repository).openExisting()
                .create(
                    key, file,
                    lock: policy.lock(keepingUntil: store.now.adding(seconds: settings.keepSeconds))
                )
        }
        try await AuditRecords.noteCopied(
            through: page.lastSequence, to: settings.repository, in: store)
        return page.lastSequence
    }

    /// - Returns: true if it has trimmed something.
    private func trim(through limit: UInt64) async throws -> Bool {
        let kept = access.policy.auditBytesKept
        let records = try await AuditRecords.read(.serializable, from: store)
        guard let head = records.head, head.storedBytes - (records.floor?.storedBytes ?? 0) > kept
        else { return false }
        let page = try await AuditRecords.page(
            .serializable, after: 0, blocksMax: 1_000, bytesMax: 8 << 20, from: store)
        let blocks = try page.blocks.map { try AuditCheckpoint(prefixOf: $0) }
        let index = AuditRetention.lastToTrim(
            of: blocks.map { ($0.sequence, $0.storedBytes) }, copied: limit, end: head.storedBytes,
            kept: kept)
        guard let last = index.map({ blocks[$0] }) else { return false }
        // Recorded first: a verifier accepts a floor only if the signed log vouches for it.
        guard await access.audit.appendDurably(AuditEntry(trimmingThrough: last.sequence)) else {
            return false
        }
        try await page.records.trim(through: last, in: store)
        return true
    }

    private func eraseHistory(hasTrimmed: Bool) async throws {
        let (revision, floor) = try await store.reading(.serializable, .system) {
            ($0.revision, $0.historyFloor)
        }
        guard hasTrimmed || revision.rawValue - floor.rawValue > Self.systemRevisionsMax else {
            return
        }
        let command = RetentionCommand.set(
            .revisions(1), erasesHistory: true)
        _ = try await store.submit(.retention(command), .system).get()
    }
}

extension AuditCheckpoint {
    /// Entries, and about the size of each block's header and key.
    fileprivate var storedBytes: UInt64 { totalBytes + sequence * 300 }
}
