import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// The router of a plain base: one partition without a directory, whose replica is on this member.
final class SinglePartition: PartitionRouter {
    static let shared = SinglePartition()

    var layout: PartitionLayout { PartitionLayout(count: 1) }
    var incarnation: UInt64 { 0 }
    var hasWholeViews: Bool { true }
    var refusesClosedReads: Bool { false }
    var definitionLease: DefinitionLease? { nil }
    var criteriaQueue: CriteriaQueue? { nil }

    func replica(of partition: Int, in db: Database) -> Partition? { db.replica }

    func shownNumber(of partition: Int) -> Int? { nil }

    // MARK: Reads

    func record(_ key: Bytes, at snapshot: PartitionSnapshot, unlessHolding: Bool, in db: Database)
        async throws(FHIRFailure) -> Record?
    {
        guard unlessHolding else {
            return try await db.replica.record(key, at: snapshot.revisions[PartitionLayout.first])
        }
        return try await db.replica.withReader { reader in
            let record =
                try HoldMarker(in: reader)?.concerns(key) == true ? nil : reader.record(key)
            return (record, record?.value.count ?? 0)
        }
    }

    func lastVersion(of key: Bytes, before: Revision?, in db: Database) async throws(FHIRFailure)
        -> RecordVersion?
    {
        do {
            return try await db.replica.records.history(of: key, limit: 1, before: before).first
        } catch {
            throw FHIRFailure(error)
        }
    }

    func claimedPartitions(of key: Bytes, _ reader: RecordReader) -> [Int] { [] }

    func page(_ asked: SearchsetRequest, by searcher: Searcher) async throws(FHIRFailure)
        -> SearchsetPage
    {
        try await searcher.pageFromReplica(asked)
    }

    func page(_ asked: HistoryCall, path: String, token: String?, of history: History)
        async throws(FHIRFailure) -> History.HistoryPage
    {
        try await history.pageFromReplica(asked, path, token: token)
    }

    func matches(
        _ type: String, _ items: [QueryItem], identity: Set<QueryItem>, by conditions: Conditions
    ) async throws(FHIRFailure) -> Matches {
        try await conditions.matchesInReplica(type, items, identity: identity)
    }

    func open(_ file: String, of job: ExportJob, after checkpoint: String?, in db: Database)
        async throws -> any ExportFile
    {
        try await PlainExportFile(file, of: job, after: checkpoint, db)
    }

    // MARK: Writes

    func newIDs(for resources: () -> [JSONValue], in db: Database) -> NewIDs {
        NewIDs(next: db.newID)
    }

    func uniqueParameters(in db: Database) -> UniqueParameters {
        db.settings.caches.uniqueParameters
    }

    func uniqueMarker(in db: Database) async throws(FHIRFailure) -> Revision? {
        try await db.withView(linearizable: false) {
            try db.settings.caches.uniqueParameters(in: $0).marker
        }
    }

    func revisionsForGuards(in db: Database) -> [Revision] { [] }

    func apply(_ writes: WriteSet, base: String, in db: Database) async throws(FHIRFailure)
        -> AppliedTxn
    {
        // `WriteSet.call` would leave out such a guard, and the write could then store a duplicate.
        precondition(
            writes.guards.allSatisfy(\.byPartition.isEmpty),
            "a write to a plain base has a guard from a partitioned base")
        var call = writes.call(db, base: base)
        call.txn.success += writes.liftedHolds.map(\.deletion)
        if !writes.separations.isEmpty {
            call.txn.success += writes.separationPuts(in: layout).map(\.put)
        }
        return try await db.replica.run(call)
    }

    func execute(_ txn: TxnRequest, in db: Database) async throws(FHIRFailure) -> AppliedTxn {
        try await db.replica.execute(txn)
    }

    /// Each view reads the definitions of its own revision, so no member has a copy to give up.
    func retireErasedDefinitions(in db: Database) {}

    // MARK: Stored formats

    /// `ExportJob.revision` is the whole cut.
    func addCut(_ revisions: [Revision], to job: inout ExportJob) {}

    func storedEpoch(of cursor: SubscriptionCursor) -> Revision? { nil }
}
