import AccessModel
import FHIRCore
import FHIRSearch
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading

/// Removes expired records in two steps, because an expunge can have no condition and disregards holds.
///
/// 1. A transaction deletes the records if they are unchanged and have no recovery hold, and lists their keys in a batch.
/// 2. Once every retention hold has passed the batch, its keys are erased, and then the batch itself. The archive has all
///    their versions by then, and no recovery point or export is reading them.
struct RecordRemoval: Sendable {
    private static let authorship = Authorship(author: RetentionRecords.actor, .direct)
    private static let concurrentErasuresMax = 16

    let partition: Partition

    /// - Returns: how many of the records it has deleted.
    func delete(_ records: [Record], _ rule: RetentionRule) async throws -> Int {
        guard !records.isEmpty else { return 0 }
        // This member's clock may be wrong, but a quorum's clocks bound the timestamp of an entry.
        let now = try await partition.execute(TxnRequest(success: [])).timestamp.microseconds
        let units: [(record: Record, keys: [Bytes])] = try await partition.withReader { reader in
            let all = records.map { ($0, rule.expiredKeys(of: $0, atMicroseconds: now)) }
            let unheld = try all.filter { _, keys in
                try !keys.isEmpty && keys.allSatisfy { try reader.holdRecords(on: $0).isEmpty }
            }
            return (unheld, 0)
        }
        guard !units.isEmpty else { return 0 }
        // These are not at their keys' home, and no reader of the past needs them.
        guard rule.prefix != RetentionRecords.erasurePrefix else {
            try await partition.db.writing(as: Self.authorship) { _ in
                for unit in units { _ = try await partition.erase(unit.record.key) }
            }
            return units.count
        }
        let audit = rule.isOfNotes ? nil : try await audit()
        let isDone = try await partition.db.writing(as: Self.authorship) { db in
            try await db.acting(for: db.access, audit: audit).audited(as: "retention") {
                try await delete(units.flatMap(\.keys), ifUnchanged: units.map(\.record), in: $0)
            }
        }
        return isDone ? units.count : 0
    }

    /// nil while authentication is off.
    private func audit() async throws -> RequestAudit? {
        guard let gatekeeper = partition.db.settings.gatekeeper,
            try await gatekeeper.policyMode().mapError({ FHIRFailure($0) }).get() != .off
        else { return nil }
        let admission = FHIRAdmission(
            actor: RetentionRecords.author, grant: .unrestricted, auditsWrites: true)
        return RequestAudit(gatekeeper, admission, on: partition.db)
    }

    private func delete(_ keys: [Bytes], ifUnchanged records: [Record], in db: Database)
        async throws -> Bool
    {
        var spent: [Int: TxnRequest] = [:]
        for task in records.compactMap({ ResourceKey($0.key) }) {
            let key = RetentionRecords.spentKey(task.id)
            spent[db.layout.directory(of: key).partition, default: TxnRequest(success: [])].success
                .append(.put(PutRequest(key: key, value: [])))
        }
        try await db.prepare(spent)
        var parts: [Int: [Bytes]] = try await db.withView { view in
            try Dictionary(grouping: keys) {
                try view.location(of: $0)?.partition ?? partition.number
            }
        }
        let own = parts.removeValue(forKey: partition.number) ?? []
        // A message under a merged number may be in another partition. It goes first, since only its Task leads to it.
        for (number, messages) in parts {
            guard try await commit(messages, [], in: number, db) else { return false }
        }
        return try await commit(own, records, in: partition.number, db)
    }

    private func commit(_ keys: [Bytes], _ unchanged: [Record], in number: Int, _ db: Database)
        async throws -> Bool
    {
        var writes = WriteSet(
            compares: unchanged.flatMap { Precondition.version($0.modRevision).compares($0.key) },
            deletions: keys)
        // Batches sort by time, so that the oldest is erased first.
        let name = "\(wallClockMicroseconds())-\(db.newID())"
        writes.records = [
            PutRequest(key: RetentionRecords.batchPrefix + name.utf8, value: keys.wireBytes)
        ]
        let applied: AppliedTxn
        do throws(FHIRFailure) {
            applied = try await db.call(writes.call(db, base: ""), in: number)
        } catch {
            // It may have been applied.
            for record in unchanged where error.kind == .outcomeUnknown {
                db.audit?.noteWritten(record, RecordUse(.delete))
            }
            throw error
        }
        for case .deleteRange(_, let previous) in applied.result.results {
            for record in previous {
                db.audit?.noteWritten(record, RecordUse(.delete, version: applied.revision))
            }
        }
        return applied.result.succeeded
    }

    /// - Returns: false if no batch can be erased now.
    func eraseBatch(logger: Logger) async throws -> Bool {
        let batch: Record? = try await partition.withReader(linearizable: false) { reader in
            let key = try reader.keys(in: .prefix(RetentionRecords.batchPrefix), limit: 1).first
            guard let key, let batch = try reader.record(key) else { return (nil, 0) }
            let isHeld: Bool =
                try reader.hasClosedCopy()
                || reader.retentionStatus().holds.contains { $0.revision < batch.modRevision }
            return (isHeld ? nil : batch, 0)
        }
        guard let batch else { return false }
        // The versions decide what is erased, so a damaged or forged batch erases nothing else.
        let keys: [Bytes] = (try? [Bytes](wireBytes: batch.value)) ?? []
        if keys.isEmpty {
            logger.error(
                "dropping a damaged retention batch; the records deleted at its revision keep their history until you expunge them",
                metadata: ["revision": "\(batch.createRevision)"])
        }
        try await partition.db.writing(as: Self.authorship) { db in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (index, key) in keys.enumerated() {
                    if index >= Self.concurrentErasuresMax { try await group.next() }
                    group.addTask { try await Self.erase(key, in: db) }
                }
                try await group.waitForAll()
            }
            _ = try await partition.erase(batch.key)
        }
        return true
    }

    private static func erase(_ key: Bytes, in db: Database) async throws {
        let holder = try await db.partition(of: key)
        guard let last = try await db.lastVersion(of: key), last.isByRetention,
            last.content == nil, !last.isExpunge
        else { return }
        _ = try await db.erase(key, in: holder)
    }
}

extension RecordReader {
    func hasClosedCopy() throws(RecordReadFailure) -> Bool {
        try retentionHold(named: Bytes(RetentionHold.closedCopyName.utf8)) != nil
    }
}
