import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The writes of one request, which are applied together or not at all.
package struct WriteSet: Sendable {
    /// Each is enforced with the write, or the write is rejected.
    package var compares: [Compare] = []
    /// `Precondition`s on records that were only read.
    package var observed: [Compare] = []
    /// Their results come first.
    package var deletions: [Bytes] = []
    package var resources: [KeptResource] = []
    /// Stored versions that the writer has read, and that its conditions pin. They are not looked up or parsed again.
    package var replaced: [Bytes: Resource] = [:]
    /// Puts of records that are not resources.
    package var records: [PutRequest] = []
    package var guards: [WriteGuard] = []
    /// The readers of these resources do not know the FHIR base, so they need absolute URLs.
    var keepsAttachmentURLs = false
    /// It comes from a FHIR interaction, so `DocumentRule` applies. Other writers keep the terms of the versions that they copy.
    package var isFromClient = false
    /// The content that the request has streamed to the bucket.
    package var uploaded: StoredDocument?
    /// `$merge` and `$unmerge` make their own checks of links.
    var isMerge = false
    /// The reason that the request gives for joining Patients who do not look like one person.
    package var mergeOverride: String?
    /// `IdentityWitness` must confirm it.
    var changesIdentity = false
    /// It joins such Patients.
    var joinsStrangers = false
    /// For a trusted replay: the source has accepted the resources, under the profiles of that time.
    var wasValidated = false
    /// A revert passes recovery holds, and may return a resource to its earlier patient.
    var isRevert = false
    /// The deletions whose stored versions have no label. `compares` pin those versions.
    var unlabelled: Set<Bytes> = []
    /// For the writer, by key.
    var warnings: [Bytes: String] = [:]
    /// The `mergePending` marks of the Patients that it separates. They are stored with it.
    var separations: [RecoveryHold] = []
    /// The NHS numbers of its patient, if the registry in another base has merged several.
    package var mergedInRegistry: [String] = []
    var uniqueFence: UniqueFence?
    /// For a replay: each key's original revision. The writes pass all recovery holds, and lift those of that revision.
    package var liftsHoldsOf: [Bytes: Revision]?
    /// For a replay: the marks that stand in for these writes.
    var liftedMarks: [RecoveryHold] = []
    /// For a replay, by key. A partition whose keys agree uses theirs, so that its original revision stays known.
    var authors: [Bytes: Authorship] = [:]
    /// It is stored with these writes as its targets.
    package var provenance: SentProvenance?
    /// From `Database.rehearse`. Its partitions take part in the transaction, even without a write or a condition.
    package var readNeeds: ReadNeeds?
    /// Set within `Database.withNewIDs`.
    package var ids: NewIDs?

    package init(
        compares: [Compare] = [], deletions: [Bytes] = [], resources: [KeptResource] = [],
        guards: [WriteGuard] = [], keepsAttachmentURLs: Bool = false
    ) {
        (self.compares, self.deletions, self.resources) = (compares, deletions, resources)
        (self.guards, self.keepsAttachmentURLs) = (guards, keepsAttachmentURLs)
    }

    /// A failed derived guard runs neither branch, so a result tells it from a failed compare.
    static let probe = Operation.range(
        RangeRequest(range: .key(UniqueParameters.markerKey), countOnly: true))

    var allCompares: [Compare] { compares + observed }
    /// The caller can start again with other new ids.
    var mayRenew: Bool { ids?.isRenewal == false }

    /// Whether the audit log needs the versions that it replaces.
    func isAudited(in db: Database) -> Bool {
        guard let audit = db.audit else { return false }
        return audit.admission.auditsWrites || deletions.contains(where: audit.wantsReplaced)
            || resources.contains { audit.wantsReplaced($0.key) }
    }

    func call(_ db: Database, base: String, subscriptionStarts: [Revision] = [])
        -> WriteCall
    {
        let wantsPrevious: Bool = isAudited(in: db)
        let deletions = self.deletions.map {
            DeleteRangeRequest(range: .key($0), wantsPrevious: wantsPrevious)
        }
        let guards = self.guards.flatMap(\.derived)
        let level: ClusterLevel = db.clusterLevel
        let txn = TxnRequest(
            compares: allCompares + holdCompares,
            success: deletions.map { .deleteRange($0) }
                + resources.map { .put($0.put(at: level)) }
                + cursorOperations(base: base, starts: subscriptionStarts)
                + records.map { .put($0) },
            failure: guards.isEmpty ? [] : [Self.probe],
            guards: self.guards.compactMap(\.query))
        return WriteCall(
            txn: txn, guards: guards,
            filings: Dictionary(resources.map { ($0.key, $0.filing) }) { $1 })
    }

    /// The targets of the relative references, other than the resources of this set.
    var referencedKeys: [Bytes] {
        Array(
            Set(resources.flatMap { IndexDefinition.referencedKeys(in: .object($0.tree)) })
                .subtracting(resources.map(\.key)))
    }
}

/// Holds while no resource has been written that the criteria of a conditional interaction may match.
///
/// Invariants:
/// 1. A guard for a plain base has `query` or `derived`, and no `byPartition`. A guard for a partitioned base has only
///    `byPartition`. Each kind of base enforces only its own form, so it must never get the other.
package struct WriteGuard: Sendable {
    /// The revision at which the criteria were evaluated.
    package var since: Revision
    /// Identifies the criteria.
    package var criteria: Set<QueryItem>
    /// The resource that is written under these criteria, for `OwnCriteriaRule`.
    var subject: (key: Bytes, isNew: Bool, isPatched: Bool)?
    package var query: QueryGuard?
    package var derived: [DerivedGuard] = []
    /// In a partitioned base, in place of the above: the guard for each partition that was read.
    var byPartition: [Int: WriteGuard] = [:]
    /// In a partitioned base: the key of the resource that matched.
    var match: Bytes?
    /// Claims and markers that would lead to a further partition. None may appear in those of `byPartition`.
    var directory: Set<KeyRange> = []
    /// In a partitioned base: evaluates the criteria again, and gives nil if their match is another.
    var renewed: (@Sendable () async throws(FHIRFailure) -> WriteGuard?)?

    /// In a partitioned base: the criteria had no match.
    var foundNothing: Bool { renewed != nil && match == nil }

    /// The revision at which each partition was read.
    var revisions: [Int: Revision] {
        byPartition.isEmpty ? [PartitionLayout.first: since] : byPartition.mapValues(\.since)
    }

    func moved(to revision: Revision) -> WriteGuard {
        var other = self
        other.since = revision
        other.query?.since = revision
        for index in derived.indices { other.derived[index].since = revision }
        return other
    }

    /// - Parameter revisions: at which each partition was read.
    func spread(over revisions: [Int: Revision]) -> WriteGuard {
        WriteGuard(since: .none, criteria: criteria, byPartition: revisions.mapValues(moved))
    }
}

extension AppliedTxn {
    /// For a transaction whose conditions are known not to hold.
    static let unsent = AppliedTxn(
        revision: .none, timestamp: .zero, result: TxnResult(succeeded: false, results: []))
}

package struct Committed: Sendable {
    package var applied: AppliedTxn
    /// As they were written.
    package var resources: [KeptResource]
    /// For each resource, the validation findings that did not stop the write.
    package var findings: [Findings]
    package var warning: String?
    /// Those that concern one write, by its key.
    package var warnings: [Bytes: String] = [:]

    package var succeeded: Bool { applied.result.succeeded }
}
