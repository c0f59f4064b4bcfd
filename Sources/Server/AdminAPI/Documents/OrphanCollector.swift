import BackupRepository
import ObjectStorage
import Primitives

/// Deletes the objects that no version needs (docs/operations/document-care.md, "Deletion").
///
/// An object goes only if two surveys, a grace period apart, have both found it unused. An upload ends within less than
/// that period, so the second survey sees its version. No clock but this member's monotonic one is involved.
struct OrphanCollector: Sendable {
    /// Further orphans wait for a later check.
    private static let rememberedMax = 500_000

    /// What the versions of all FHIR bases need.
    struct Survey: Sendable {
        let began: ContinuousClock.Instant
        /// A false member only keeps an orphan.
        var ids = BloomFilter()
        /// False if a group was being filled, or the groups changed meanwhile.
        var isComplete = true
    }

    struct Outcome: Hashable, Sendable {
        var waiting = 0
        var deleted = 0
        var otherClusters = 0
    }

    private let grace: Duration
    /// When each orphan was first listed.
    private var orphans: [Bytes: ContinuousClock.Instant] = [:]

    init(grace: Duration) { self.grace = grace }

    /// - Parameter own: this cluster's mark.
    mutating func collect(
        in bucket: DocumentBucket, after survey: Survey, as own: DocumentBucket.Mark,
        now: () -> ContinuousClock.Instant = { .now }
    ) async throws -> Outcome {
        // After a failure, the period starts again.
        let earlier = exchange(&orphans, with: [:])
        var outcome = Outcome()
        let others = try await bucket.marks().subtracting([own])
        for mark in others {
            switch mark {
            case .cluster: outcome.otherClusters += 1
            case .recovery: try await bucket.remove(mark)
            }
        }
        guard others.isEmpty, survey.isComplete else { return outcome }
        var found: [Bytes: ContinuousClock.Instant] = [:]
        try await bucket.forEachID { id in
            if !survey.ids.mayContain(id) { found[id] = earlier[id] ?? now() }
            return found.count < Self.rememberedMax
        }
        for (id, since) in found where since + grace <= survey.began {
            // A restore or a replay may have begun since the survey.
            guard try await bucket.marks() == [own] else { return outcome }
            try await bucket.delete(id)
            found[id] = nil
            outcome.deleted += 1
        }
        (orphans, outcome.waiting) = (found, found.count)
        return outcome
    }
}
