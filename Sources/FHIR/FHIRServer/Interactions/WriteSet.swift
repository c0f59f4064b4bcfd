import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The writes of one request, which are applied together or not at all.
struct WriteSet: Sendable {
    var compares: [Compare] = []
    /// Their results come first.
    var deletions: [Bytes] = []
    var resources: [KeptResource] = []
    /// Puts of records that are not resources.
    var records: [PutRequest] = []
    var guards: [WriteGuard] = []
    /// The readers of these resources do not know the FHIR base, so they need absolute URLs.
    var keepsAttachmentURLs = false
    /// For unique values in a partitioned base.
    var exclusions: [Exclusion] = []
    /// The caller can start again with other new ids.
    var mayRenew = false

    /// The targets of the relative references, other than the resources of this set.
    var referencedKeys: [Bytes] {
        Array(
            Set(resources.flatMap { IndexDefinition.referencedKeys(in: .object($0.tree)) })
                .subtracting(resources.map(\.key)))
    }
}

/// Holds while no resource has been written that the criteria of a conditional interaction may match.
struct WriteGuard: Sendable {
    /// The revision at which the criteria were evaluated.
    var since: Revision
    /// Identifies the criteria.
    var criteria: Set<QueryItem>
    var query: QueryGuard?
    var derived: [DerivedGuard] = []
    /// In a partitioned base, in place of the above: the guard for a write to each partition that was searched.
    var byPartition: [Int: WriteGuard] = [:]
    /// In a partitioned base, if nothing matched.
    var exclusion: Exclusion?
}

extension AppliedTxn {
    /// For a transaction whose conditions are known not to hold.
    static let unsent = AppliedTxn(
        revision: .none, timestamp: .zero, result: TxnResult(succeeded: false, results: []))
}

struct Committed: Sendable {
    var applied: AppliedTxn
    /// As they were written.
    var resources: [KeptResource]
    /// For each resource, the validation findings that did not stop the write.
    var findings: [Findings]
    var warning: String?

    var succeeded: Bool { applied.result.succeeded }
}
