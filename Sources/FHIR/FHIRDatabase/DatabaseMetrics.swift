import Synchronization

/// The counters of the database layer. Any thread may record.
package final class DatabaseMetrics: Sendable {
    package final class Count: Sendable {
        private let count = Atomic(0)

        package init() {}
        package func add(_ amount: Int = 1) { count.wrappingAdd(amount, ordering: .relaxed) }
        package var value: Int { count.load(ordering: .relaxed) }
    }

    /// One of `IndexFlaws`. It has no id, which may be an NHS number.
    package struct FlawedResource: Hashable, Sendable {
        package var keyspace: String
        package var type: String
        package var revision: Int64
        package var cause: String
    }

    package let invalidRejected = Count()
    package let invalidAccepted = Count()
    package let emergencyRequests = Count()
    package let documentFailures = Count()
    /// This member's replicas that have recovery holds.
    package let groupsWithHolds = Count()
    /// This member's replicas that list records for the review of a merge.
    package let groupsWithReviews = Count()
    /// By base: this member's serving replicas that have the hold `closed-copy`.
    package let closedCopies = Mutex<[String: Int]>([:])
    /// Active SearchParameters with a path that selects nothing, in this member's bases.
    package let faultyParameters = Count()
    /// This member's replicas whose restored index has not been compared with all its records yet.
    package let unverifiedIndexes = Count()
    /// Records that this member has compared with such an index, as the leader.
    package let verifiedRecords = Count()
    /// Entries of those indexes that differed from their records, until the next index pass.
    package let repairedIndexEntries = Count()
    /// Those of this member's replicas.
    package let flawedResources = Mutex<Set<FlawedResource>>([])
    /// Requests, by the rule that each has overridden.
    package let overrides = DatabaseMetrics.countsByRule()
    /// Requests that a rule would have refused or redacted, had the policy been enforced.
    package let unenforced = DatabaseMetrics.countsByRule()

    private static func countsByRule() -> [RecordPolicy.Rule: Count] {
        Dictionary(uniqueKeysWithValues: RecordPolicy.Rule.allCases.map { ($0, Count()) })
    }
}
