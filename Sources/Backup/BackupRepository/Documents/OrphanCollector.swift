import Cryptography
import ObjectStorage
import Primitives

/// Deletes the objects that no version needs (docs/operations/document-care.md, "Deletion").
///
/// An object goes only if two surveys, a grace period apart, have both found it unused. An upload ends within less than
/// that period, so the second survey sees its version. No clock but this member's monotonic one is involved.
package struct OrphanCollector: Sendable {
    /// Further orphans wait for a later check.
    private static let rememberedMax = 500_000
    /// Of the documents in one survey. It bounds the listing, and the filter's false members to about 2%.
    private static let surveyedMax: UInt64 = 16_000_000

    /// What the versions of all FHIR bases need.
    package struct Survey: Sendable {
        let began: ContinuousClock.Instant
        /// It covers only the ids that start with one of these bytes.
        var share: ClosedRange<UInt8> = 0...255
        /// A false member only keeps an orphan.
        private(set) var ids = BloomFilter()
        /// False if a group was being filled, or the groups changed meanwhile.
        package var isComplete = true

        package mutating func insert(_ id: Bytes) { if share.contains(id[0]) { ids.insert(id) } }
    }

    package struct Outcome: Hashable, Sendable {
        package var waiting = 0
        package var deleted = 0
        package var otherClusters = 0
    }

    private let grace: Duration
    /// When each orphan was first listed.
    private var orphans: [Bytes: ContinuousClock.Instant] = [:]
    /// When the mark of each interrupted deletion was first listed. It may be a former leader's that has yet to stop.
    private var interrupted: [DocumentBucket.Mark: ContinuousClock.Instant] = [:]

    /// The first byte of some ids in the share that is in turn.
    private var cursor = UInt8.random(in: 0...255)

    package init(grace: Duration) { self.grace = grace }

    /// Each share of the ids keeps its turn until it has no orphans, or some have been deleted.
    ///
    /// - Parameter documents: about how many there are in all.
    package func beginSurvey(documents: UInt64, at now: ContinuousClock.Instant = .now) -> Survey {
        var mask: UInt8 = 255
        while mask > 0, documents / 256 * (UInt64(mask) + 1) > Self.surveyedMax { mask >>= 1 }
        return Survey(began: now, share: cursor & ~mask...cursor | mask)
    }

    /// - Parameter own: this cluster's mark.
    package mutating func collect(
        in bucket: DocumentBucket, after survey: Survey, as own: DocumentBucket.Mark,
        now: () -> ContinuousClock.Instant = { .now }
    ) async throws -> Outcome {
        // After a failure, the period starts again.
        let earlier = exchange(&orphans, with: [:])
        var outcome = Outcome()
        let others = try await bucket.marks().subtracting([own])
        interrupted = interrupted.filter { others.contains($0.key) }
        for mark in others {
            switch mark {
            case .cluster: outcome.otherClusters += 1
            case .recovery:
                if !others.contains(where: \.isDeletion) { try await bucket.remove(mark) }
            case .deletion:
                let since: ContinuousClock.Instant = interrupted[mark] ?? now()
                interrupted[mark] = since
                if since + DocumentBucket.deletionWait <= now() { try await bucket.remove(mark) }
            }
        }
        guard others.isEmpty, survey.isComplete else { return outcome }
        var found: [Bytes: ContinuousClock.Instant] = [:]
        try await bucket.forEachID(startingWith: survey.share) { id in
            if !survey.ids.mayContain(id) { found[id] = earlier[id] ?? now() }
            return found.count < Self.rememberedMax
        }
        let due: [Bytes] = found.filter { $0.value + grace <= survey.began }.map(\.key)
        if !due.isEmpty {
            // After a failure the mark stays, since a request to delete may still be in flight.
            let mark: DocumentBucket.Mark = .deletion(Hex.encode(try Crypto.randomBytes(16)))
            try await bucket.place(mark)
            for id in due {
                // A restore or a replay may have begun since the survey.
                guard try await bucket.delete(id, whileMarksAre: [own, mark]) else { break }
                found[id] = nil
                outcome.deleted += 1
            }
            try await bucket.remove(mark)
            guard outcome.deleted == due.count else { return outcome }
        }
        (orphans, outcome.waiting) = (found, found.count)
        if found.isEmpty || !due.isEmpty { cursor = survey.share.upperBound &+ 1 }
        return outcome
    }
}
