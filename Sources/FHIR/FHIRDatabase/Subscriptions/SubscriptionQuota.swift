import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// Limits the Subscriptions that are on.
struct SubscriptionQuota: Sendable {
    let db: Database
    let rules: SubscriptionRules

    /// Rejects writes that switch on more Subscriptions than the base or their creator may have. One that is on already
    /// can always be updated.
    ///
    /// - Parameter writes: with their grants.
    /// - Returns: the compares under which the counts hold.
    func check(_ writes: WriteSet) async throws(FHIRFailure) -> [Compare] {
        guard writes.switchesSubscriptionOn else { return [] }
        let cursors = try await db.subscriptionCursors(in: PartitionLayout.first)
        let kept = Set(cursors.keys).subtracting(writes.subscriptionsSwitchedOff)
        let added = writes.resources.filter { $0.switchesSubscriptionOn && !kept.contains($0.id) }
        let (countMax, ownMax) = (
            rules.countMax, rules.countPerCallerMax
        )
        if let excess = added.dropFirst(max(0, countMax - kept.count)).first {
            throw Self.overQuota(excess, "At most \(countMax) Subscriptions may be on in one base")
        }
        if !added.isEmpty, kept.count + added.count > ownMax {
            var counts = try await countsByCreator(of: kept)
            for resource in added {
                guard let creator = SubscriptionGrants.creator(in: resource.terms) else { continue }
                counts[creator, default: 0] += 1
                guard counts[creator, default: 0] > ownMax else { continue }
                throw Self.overQuota(
                    resource,
                    "At most \(ownMax) Subscriptions of one creator may be on (--fhir-subscriptions-per-caller)"
                )
            }
        }
        // A cursor that is created after the scan is newer than all in it. Saving a position does not disturb this.
        let newest: Revision = cursors.values.map(\.createRevision).max() ?? Revision.none
        return [
            Compare(
                range: .prefix(SubscriptionCursor.prefix), relation: .less,
                target: .createRevision(newest.next))
        ]
    }

    private func countsByCreator(of ids: Set<String>) async throws(FHIRFailure) -> [Bytes: Int] {
        try await db.withView { view in
            var counts: [Bytes: Int] = [:]
            for id in ids {
                let terms = try view.record(KeptResource.key("Subscription", id))?.terms ?? []
                if let creator = SubscriptionGrants.creator(in: terms) {
                    counts[creator, default: 0] += 1
                }
            }
            return counts
        }
    }

    private static func overQuota(_ resource: KeptResource, _ limit: String) -> FHIRFailure {
        resource.located(
            FHIRFailure(
                .brokenRule, .businessRule, "\(limit): delete one, or set its status to off"))
    }
}
