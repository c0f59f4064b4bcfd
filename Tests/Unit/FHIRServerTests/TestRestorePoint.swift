import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import Logging
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Testing

/// A moment of the NHS's bases, to which a test returns with holds, and from which it replays.
///
/// The stores' own histories stand in for the archive. The server's records, such as claims and cursors, are not undone,
/// except that a restore takes the exceptions back.
struct TestRestorePoint {
    private typealias Changes = [(before: RecordVersion?, after: RecordVersion)]

    private let groups: [(store: TestRecordService, db: Database, index: LogIndex, start: Revision)]
    private var lost: [(db: Database, changes: Changes)] = []

    init(_ fhir: FHIRClient, _ bases: TestBases) throws {
        groups = try
            (bases.replicas + bases.furtherReplicas
            + (bases.name == "fhir" ? [] : [(fhir.service, fhir.settings)]))
            .map {
                (
                    $0, Database(records: $0, settings: $1.database), $0.status.appliedIndex,
                    try $0.reader().revision
                )
            }
    }

    /// A restore drops the later versions, and a revert writes new ones over them.
    ///
    /// - Parameter marking: also places the marks, which add notices to responses.
    mutating func undo(restoring: Bool, marking: Bool = false) async throws {
        for (store, db, index, start) in groups {
            let reader = try store.reader()
            let log = try reader.changeLog(
                in: .first(of: start.next) ..< .first(of: reader.revision.next), descending: false)
            var (transactions, keys) = ([Revision: Changes](), Set<Bytes>())
            while let change = try log.next() {
                let after = try #require(try reader.version(of: change))
                let before = try reader.history(of: change.key, limit: 1, before: after.modRevision)
                    .first
                transactions[after.modRevision, default: []].append((before, after))
                keys.insert(change.key)
            }
            lost += transactions.sorted { $0.key < $1.key }.map { (db, $0.value) }
            if restoring {
                try store.rewind(
                    to: index,
                    keeping: keys.filter {
                        ReplayedRecords.isDerived($0, .nhs) && !$0.starts(with: ExceptionKey.prefix)
                            && !["$identit", "$unique", "$fence/unique"].map(\.utf8).contains(
                                where: $0.starts(with:))
                    }.compactMap { try reader.record($0) })
            }
            let holds = transactions.values.flatMap {
                Protection.holds(of: $0)
            }
            try await db.placeHolds(holds, in: db.replica.number)
            for key in keys
            where !restoring
                && (ResourceKey(key) != nil || key.starts(with: ReplayedRecords.receiptPrefix))
            {
                let step = try Reversion(
                    key, to: reader.record(key, at: start), over: reader.record(key)?.modRevision,
                    rules: db.services.rules)
                let outcome = try await db.writing(as: Authorship(author: "operator", .revert)) {
                    try await $0.passingHolds.revert(step)
                }
                #expect(outcome == .written)
            }
        }
        for (db, changes) in lost where marking {
            try await db.placeHolds(changes.flatMap(RecoveryHold.marks), in: db.replica.number)
        }
        try await index()
    }

    func replay(isTrusted: Bool = true) async throws -> [ReplayOutcome] {
        var outcomes: [ReplayOutcome] = []
        for (db, changes) in lost {
            let transaction = ReplayedTransaction(
                changes.map { .init(before: $0, after: $1) }, .nhs, isTrusted: isTrusted)
            outcomes += try await db.replay([try #require(transaction)])
        }
        try await index()
        return outcomes
    }

    func hasHolds() throws -> Bool { try groups.contains { try $0.store.reader().hasHolds() } }

    /// Not the marks of an undone merge, which stay until somebody reviews them.
    func hasRecoveryHolds() throws -> Bool {
        try groups.contains { try $0.store.reader().hasRecoveryHolds() }
    }

    func index() async throws {
        for group in groups {
            let indexer = FHIRIndexer(
                records: group.store, settings: group.db.settings, logger: Logger(label: "test"))
            while try await indexer.step() {}
        }
    }
}
