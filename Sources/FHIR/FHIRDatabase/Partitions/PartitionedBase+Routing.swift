import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension PartitionedBase: PartitionRouter {
    var hasWholeViews: Bool { false }
    var refusesClosedReads: Bool { true }
    var definitionLease: DefinitionLease? { definitions }
    var criteriaQueue: CriteriaQueue? { criteria }

    func replica(of partition: Int, in db: Database) async -> Partition? {
        guard case .here(let records, let caches) = await locate(partition, true) else {
            return nil
        }
        return Partition(db: db, number: partition, records: records, caches: caches)
    }

    func shownNumber(of partition: Int) -> Int? { partition }

    // MARK: Reads

    func record(_ key: Bytes, at snapshot: PartitionSnapshot, unlessHolding: Bool, in db: Database)
        async throws(FHIRFailure) -> Record?
    {
        // Only a view keeps to a shared moment.
        if unlessHolding, db.sharedMoment != nil { return nil }
        // Most keys are at their home, which saves two runs of a view.
        let home = layout.directory(of: key).partition
        let reply = try await db.call(
            LookupCall(lookups: [.record(key)], revision: snapshot.revisions[home]), in: home
        ).replies[0]
        guard let holders = reply.elsewhere[""], !holders.isEmpty else {
            return unlessHolding && reply.hasHolds ? nil : reply.versions.first?.content
        }
        let calls = holders.map {
            ($0, LookupCall(lookups: [.record(key)], revision: snapshot.revisions[$0]))
        }
        return try await db.call(Dictionary(uniqueKeysWithValues: calls)).values.flatMap {
            unlessHolding && $0.replies[0].hasHolds ? [] : $0.replies[0].versions
        }.first?.content
    }

    func lastVersion(of key: Bytes, before: Revision?, in db: Database) async throws(FHIRFailure)
        -> RecordVersion?
    {
        try await db.withView { try $0.lastVersion(of: key, before: before) }
    }

    func claimedPartitions(of key: Bytes, _ reader: RecordReader) throws -> [Int] {
        try Lookup.holders(of: key, reader, layout)
    }

    func page(_ asked: SearchsetRequest, by searcher: Searcher) async throws(FHIRFailure)
        -> SearchsetPage
    {
        try await searcher.pageFromPartitions(asked)
    }

    func page(_ asked: HistoryCall, path: String, token: String?, of history: History)
        async throws(FHIRFailure) -> History.HistoryPage
    {
        try await history.pageFromPartitions(asked, path, token: token)
    }

    func matches(
        _ type: String, _ items: [QueryItem], identity: Set<QueryItem>, by conditions: Conditions
    ) async throws(FHIRFailure) -> Matches {
        try await conditions.partitionedMatches(type, items, identity: identity)
    }

    func open(_ file: String, of job: ExportJob, after checkpoint: String?, in db: Database) throws
        -> any ExportFile
    {
        try PartitionedExportFile(file, of: job, after: checkpoint, db)
    }

    // MARK: Writes

    func newIDs(for resources: () -> [JSONValue], in db: Database) -> NewIDs {
        // A bundle's patient shows in its first entries, or is created by it.
        let names: [String] = resources().prefix(4).compactMap(\.object).compactMap { tree in
            tree["resourceType"] == "Patient"
                ? PatientMentions.numbers(of: tree).min() : Filing(tree).subjects.min()
        }
        let partition = layout.home(of: names.first ?? db.newID())
        return NewIDs { [layout] in layout.id(like: db.newID(), in: partition) }
    }

    func uniqueParameters(in db: Database) async throws(FHIRFailure) -> UniqueParameters {
        UniqueParameters(try await definitions.current(db))
    }

    func uniqueMarker(in db: Database) async throws(FHIRFailure) -> Revision? {
        try await db.record(UniqueParameters.markerKey)?.modRevision
    }

    func revisionsForGuards(in db: Database) async throws(FHIRFailure) -> [Revision] {
        try await db.currentRevisions()
    }

    func apply(_ writes: WriteSet, base: String, in db: Database) async throws(FHIRFailure)
        -> AppliedTxn
    {
        try await PartitionedWrite(db: db).apply(writes, base: base)
    }

    func execute(_ txn: TxnRequest, in db: Database) async throws(FHIRFailure) -> AppliedTxn {
        try await db.call(WriteCall(txn: txn), in: PartitionLayout.first)
    }

    func retireErasedDefinitions(in db: Database) async throws(FHIRFailure) {
        let change = PutRequest(key: DefinitionLease.changeKey, value: [])
        _ = try await execute(TxnRequest(success: [.put(change)]), in: db)
        await db.outlastDefinitionLeases()
    }

    // MARK: Stored formats

    func addCut(_ revisions: [Revision], to job: inout ExportJob) {
        (job.revisions, job.isAtMoment) = (revisions, true)
    }

    func storedEpoch(of cursor: SubscriptionCursor) -> Revision? { cursor.epoch }
}
