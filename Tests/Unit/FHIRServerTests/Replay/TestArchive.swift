import FHIRDatabase
import FHIRSearch
import FHIRServer
import Logging
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// The writes to the services' bases from its creation until `close`, for a revert and a replay in process.
struct TestArchive {
    struct Transaction {
        /// An index of `groups`.
        var group: Int
        var changes: [ReplayedTransaction.Change]

        var author: String? { changes[0].after.authorship.author }
    }

    let groups: [(store: TestRecordService, db: Database)]
    /// In the order of each base.
    var transactions: [Transaction] = []
    /// Their changes in each group.
    private var parts: [Transaction] = []
    private let starts: [Revision]

    init(_ admin: FHIRClient, _ bases: TestBases) throws {
        let all = (bases.name == "fhir" ? [] : [(admin.service, admin.settings)]) + bases.replicas
        groups = all.map { ($0, Database(records: $0, settings: $1.database)) }
        starts = try all.map { try $0.0.reader().revision }
    }

    mutating func close() throws {
        (transactions, parts) = ([], [])
        for (group, start) in starts.enumerated() {
            let reader = try groups[group].store.reader()
            let log = try reader.changeLog(
                in: .first(of: start.next) ..< .first(of: reader.revision.next), descending: false)
            var changes: [Revision: [ReplayedTransaction.Change]] = [:]
            while let change = try log.next() {
                guard let after = try reader.version(of: change) else { continue }
                let before = try reader.history(of: after.key, limit: 1, before: after.modRevision)
                changes[after.modRevision, default: []].append(
                    .init(before: before.first, after: after))
            }
            for part in changes.values {
                parts.append(Transaction(group: group, changes: part))
            }
        }
        for part in parts
        where !part.changes.allSatisfy({ ReplayedRecords.isDerived($0.key, .nhs) }) {
            if let nonce = part.changes[0].after.transaction?.nonce,
                let index = transactions.firstIndex(where: {
                    $0.changes[0].after.transaction?.nonce == nonce
                })
            {
                transactions[index].changes += part.changes
            } else {
                transactions.append(part)
            }
        }
        transactions.sort { $0.changes[0].after.timestamp < $1.changes[0].after.timestamp }
    }

    /// Undoes the writes that `includes` chooses by key, and holds those that protect.
    func revert(_ includes: (String) -> Bool = { _ in true }) async throws {
        for (number, (store, db)) in groups.enumerated() {
            let (own, reader) = (parts.filter { $0.group == number }, try store.reader())
            let holds = own.flatMap {
                Protection.holds(
                    of: $0.changes.map { ($0.before, $0.after) })
            }
            try await db.placeHolds(holds, in: db.replica.number)
            var undoing: [Bytes: RecordModel.Operation] = [:]
            for change in own.flatMap(\.changes)
            where includes(change.name) && !ReplayedRecords.isDerived(change.key, .nhs) {
                let earlier = try reader.record(change.key, at: starts[number])
                guard try reader.record(change.key)?.value != earlier?.value else { continue }
                undoing[change.key] =
                    earlier.map { .put(PutRequest(key: $0.key, value: $0.value, terms: $0.terms)) }
                    ?? .deleteRange(DeleteRangeRequest(range: .key(change.key)))
            }
            try await db.writing(as: Authorship(author: "recovery", .revert)) { _ in
                _ = try store.apply(TxnRequest(success: Array(undoing.values)))
            }
            let indexer = FHIRIndexer(
                records: store, settings: db.settings, logger: Logger(label: "test"))
            while try await indexer.step() {}
        }
    }

    /// - Returns: the outcome of each transaction that is not the attacker's, by its index.
    func replay(excluding attacker: String = "intruder", isTrusted: Bool = true, batch: Int = 100)
        async throws -> [Int: ReplayOutcome]
    {
        var options = ReplayOptions()
        options.attacks = [
            .init(author: attacker, from: UTCTime(microseconds: 0), to: UTCTime(microseconds: .max))
        ]
        let honest = transactions.indices.filter { transactions[$0].author != attacker }
        var outcomes: [Int: ReplayOutcome] = [:]
        for indices in Dictionary(
            grouping: honest, by: { groups[transactions[$0].group].db.settings.mount }
        ).values {
            let db = groups[transactions[indices[0]].group].db
            for start in stride(from: 0, to: indices.count, by: batch) {
                let part = indices[start...].prefix(batch)
                let sent = part.compactMap {
                    ReplayedTransaction(transactions[$0].changes, .nhs, isTrusted: isTrusted)
                }
                outcomes.merge(zip(part, try await db.replay(sent, options))) { $1 }
            }
        }
        return outcomes
    }

    /// Newest first.
    func history(of key: String) throws -> [RecordVersion] {
        try groups.flatMap { try $0.store.reader().history(of: Bytes(key.utf8), limit: .max) }
    }
}
