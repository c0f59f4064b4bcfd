import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRestore
import SpineClient

/// The Subscriptions of stolen users that a recovery would leave on. An intruder may have made one long before the
/// first damage, so their age does not matter. A base's quota bounds their number.
package struct SuspectSubscriptions {
    /// Their values are a patient, a space and the actor (docs/formats/fhir-records.md).
    private static let ownerTerms = [Bytes("_creator".utf8), Bytes("_writer".utf8)]

    package let base: KeyspaceID
    /// `Subscription/id`.
    package private(set) var names: [String] = []

    /// Those of `groups` that store Subscriptions.
    package static func homes(among groups: [KeyspaceID]) -> [KeyspaceID] {
        let partitioned = Set(groups.filter(\.isShard).map(\.whole))
        return Set(groups.filter(\.isFHIR).map(\.whole)).sorted().map {
            partitioned.contains($0) ? $0.shard(1) : $0
        }
    }

    /// - Parameters:
    ///   - client: for `home`.
    ///   - plan: a revert that has not been applied yet. Its writes take the place of the present versions.
    package init(
        of actors: [String], in home: KeyspaceID, _ client: SpineClient,
        after plan: RevertPlan? = nil
    ) async throws {
        base = home.whole
        let owners = Set(actors.map { Bytes($0.utf8) })
        var found: Set<Bytes> = []
        func isSuspect(_ value: Bytes, _ terms: [IndexTerm]) -> Bool {
            SubscriptionVersion(value)?.isOn == true
                && terms.contains { term in
                    Self.ownerTerms.contains(term.name)
                        && owners.contains(Bytes(term.value.drop { $0 != 0x20 }.dropFirst()))
                }
        }
        var options = GetOptions()
        options.limit = 100
        var next: Bytes? = Bytes("Subscription/".utf8)
        while let from = next {
            let page = try await client.get(
                .range(from, upTo: Bytes("Subscription0".utf8)), options)
            for listed in page.keyValues where SubscriptionVersion(listed.value)?.isOn == true {
                guard let live = try await client.record(listed.key) else { continue }
                if isSuspect(
                    live.value, live.terms.map { IndexTerm(name: $0.name, value: $0.value) })
                {
                    found.insert(live.key)
                }
            }
            next = page.more ? page.keyValues.last.map { $0.key + [0] } : nil
        }
        try await plan?.forEach { step in
            guard step.keyspace == home, step.isOfSubscription, step.isWrite else { return }
            found.remove(step.key)
            if step.action == .restore, let earlier = step.earlier,
                isSuspect(earlier.value, earlier.terms)
            {
                found.insert(step.key)
            }
        }
        names = found.map { String(decoding: $0, as: UTF8.self) }.sorted()
    }

    /// The holds have no actor and no write's revision, so neither `holds clear --actor` nor a replay lifts them.
    ///
    /// - Parameter client: for `base`.
    package func hold(through client: SpineClient) async throws {
        for name in names {
            let version = RecordVersion(
                key: Bytes(name.utf8), modRevision: .initial, subRevision: 0, timestamp: .zero,
                kind: .deletion)
            var hold = RecoveryHold(on: name, for: version, reasons: [.withdrawal])
            hold.time = .now
            try await client.placeHolds([hold], in: 1)
        }
    }

    package var notices: [String] {
        names.map {
            "\($0) in \(base) belongs to an excluded user, so it is held; delete it, or check its endpoint and clear the hold"
        }
    }
}

extension RevertPlan {
    package var writtenGroups: [KeyspaceID] { Array(written) }
}
