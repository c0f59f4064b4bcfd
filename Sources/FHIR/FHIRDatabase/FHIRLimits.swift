import FHIRSearch
import FHIRValidation

/// What bounds the work and memory of a request, and of all of them together. docs/fhir.md tells
/// clients about each.
package struct FHIRLimits: Sendable {
    /// A larger request body is refused.
    package var bodyBytesMax = 16 << 20
    /// The same for a facade.
    package var facadeBodyBytesMax = 256 << 10
    /// Entries of one transaction or batch; more are refused.
    package var bundleEntriesMax = 10_000
    /// The `ValidationBudget` of one request; beyond it, validation fails as too costly.
    package var validationStepsMax = ValidationBudget.stepsDefault
    /// Entries of one batch that are worked on at a time.
    package var batchConcurrencyMax = 8
    /// Stored bytes that the entries of one batch may read together; further entries are refused.
    package var batchReadBytesMax = 64 << 20
    /// Entries of a search or history page when the client names no `_count`.
    package var pageEntriesDefault = 20
    /// A larger `_count` gets pages of this size.
    package var pageEntriesMax = 1_000
    /// Stored bytes after which a page ends early, with a link to the next.
    package var pageBytesMax = 16 << 20
    /// Seconds after which the page of a search ends early, with a link to the next. What looks for the match of a
    /// conditional interaction is refused then.
    package var searchSecondsMax = 10
    /// The work of one request in all its entries, searches and partitions, in the units of `SearchLimits.workMax`.
    package var requestWorkMax = 30_000_000
    /// Parameters of one search, unknown ones and those for the result included.
    package var queryItemsMax = 1_000
    package var search = SearchLimits()
    /// In a partitioned base: the matches that a page may skip, the runs of one view, and the bytes that it fetches from
    /// other partitions. Beyond them, a request is refused.
    package var partitionedOffsetMax = 10_000
    package var lookupRoundsMax = 200
    package var lookupBytesMax = 128 << 20
    /// Changes that one page of a type's or the system's history looks through.
    package var historyChangesMax = 1_000_000
    /// The audit log names the patients of a count of at most this many resources, if they are at most this many.
    package var auditedCountMax = 1_000
    package var auditedCountPatientsMax = 10
    /// Exports that have neither expired nor been cancelled; a further kick-off is refused.
    package var exportsMax = 1_000
    /// Seconds after which an export expires.
    package var exportSeconds = 86_400
    /// Work on one chunk of an export file, in the units of `SearchLimits.workMax`.
    package var exportChunkWorkMax = 20_000
    /// Conditional references of one transaction, each a search; more are refused.
    package var conditionalReferencesMax = 1_000
    /// How often a write starts over because a record that it depends on was changed meanwhile;
    /// then the write is refused.
    package var conflictRetriesMax = 5
    /// The same for the records that the server reads for a write by itself, such as the version whose labels an update
    /// keeps. These retries pause for up to 200 ms.
    package var rereadsMax = 50
    /// Seconds that a client has to send a body; then the request is refused.
    package var bodySecondsMax = 60
    /// A further connection replaces one that has not sent a request yet, or is closed.
    package var connectionsMax = 4_096
    /// Seconds without a byte after which a connection is closed.
    package var idleTimeoutSeconds = 60
    /// Seconds that requests under way have to finish when the server is stopped.
    package var stopSecondsMax = 10

    package init() {}
}
