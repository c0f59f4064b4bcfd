import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Takes the work of a `Database` to the partitions of its base, so that callers need not ask how the base is divided.
///
/// A plain base is `SinglePartition`, and does each step on the replica that received the request. A `PartitionedBase`
/// keeps a directory and sends calls, even if it has only one partition.
///
/// Invariants:
/// 1. A database keeps its router, and a router keeps its layout. A moved base gets a new router and incarnation.
/// 2. `apply` gets only guards of its own kind of base (`WriteGuard`, invariant 1).
protocol PartitionRouter: AnyObject, Sendable {
    var layout: PartitionLayout { get }
    /// Tells a base from an earlier one of the same name. It is 0 for a plain base.
    var incarnation: UInt64 { get }
    /// Whether a view reads the whole base from one replica, with one index and at one revision.
    var hasWholeViews: Bool { get }
    /// Whether a partition refuses linearizable reads while it follows the source of a move.
    var refusesClosedReads: Bool { get }
    /// nil if members read the definitions from their own replica.
    var definitionLease: DefinitionLease? { get }
    /// nil if writes with the same criteria need not take turns.
    var criteriaQueue: CriteriaQueue? { get }

    // MARK: Partitions

    /// This member's replica of a partition; nil if it has none.
    func replica(of partition: Int, in db: Database) async -> Partition?
    /// The number by which messages name a partition; nil if clients do not know of partitions.
    func shownNumber(of partition: Int) -> Int?

    // MARK: Reads

    /// Disregards the scopes and the policy, as `lastVersion` does.
    ///
    /// - Parameter unlessHolding: gives nil if the group has recovery holds or `db` a shared moment, which only a view applies.
    func record(_ key: Bytes, at snapshot: PartitionSnapshot, unlessHolding: Bool, in db: Database)
        async throws(FHIRFailure) -> Record?
    func lastVersion(of key: Bytes, before: Revision?, in db: Database) async throws(FHIRFailure)
        -> RecordVersion?
    /// The partitions that a claim in this reader names for the key.
    func claimedPartitions(of key: Bytes, _ reader: RecordReader) throws -> [Int]
    func page(_ asked: SearchsetRequest, by searcher: Searcher) async throws(FHIRFailure)
        -> SearchsetPage
    func page(_ asked: HistoryCall, path: String, token: String?, of history: History)
        async throws(FHIRFailure) -> History.HistoryPage
    func matches(
        _ type: String, _ items: [QueryItem], identity: Set<QueryItem>, by conditions: Conditions
    ) async throws(FHIRFailure) -> Matches
    func open(_ file: String, of job: ExportJob, after checkpoint: String?, in db: Database)
        async throws -> any ExportFile

    // MARK: Writes

    func newIDs(for resources: () -> [JSONValue], in db: Database) -> NewIDs
    /// The member's copy, which the write must confirm.
    func uniqueParameters(in db: Database) async throws(FHIRFailure) -> UniqueParameters
    /// The revision of `UniqueParameters.markerKey` after a failed write.
    func uniqueMarker(in db: Database) async throws(FHIRFailure) -> Revision?
    /// Each partition's revision, for a guard on all of them. It is empty if the revision of a view serves.
    func revisionsForGuards(in db: Database) async throws(FHIRFailure) -> [Revision]
    /// Applies the writes atomically. The results start with those of the deletions and the resources.
    func apply(_ writes: WriteSet, base: String, in db: Database) async throws(FHIRFailure)
        -> AppliedTxn
    /// Writes the server's own records, which the first partition holds.
    func execute(_ txn: TxnRequest, in db: Database) async throws(FHIRFailure) -> AppliedTxn
    /// Returns when no member uses a definition that has been erased.
    func retireErasedDefinitions(in db: Database) async throws(FHIRFailure)

    // MARK: Stored formats

    /// Adds the revision of each partition to a job, if its format has them.
    func addCut(_ revisions: [Revision], to job: inout ExportJob)
    /// nil if the cursor's `createRevision` serves as its epoch.
    func storedEpoch(of cursor: SubscriptionCursor) -> Revision?
}
