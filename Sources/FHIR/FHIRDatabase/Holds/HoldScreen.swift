import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// How far recovery holds affect a database's reads.
package enum HoldMode: Comparable, Sendable {
    case enforced
    /// A service restricts by its own rules, from the patient's identity.
    case service
    /// Identities and consents have the holds, and no resource is withheld.
    case unscreened
    case passed
}

/// Shows a held resource as the lost write would have left it under an enforced record policy.
package struct HoldScreen: Sendable {
    package static let notice =
        "This result may be incomplete: some records are held after a recovery, until an operator replays the lost changes or clears the holds"

    fileprivate static let term = IndexTerm(name: Bytes("_held".utf8), value: [])
    fileprivate static let reviewTerm = IndexTerm(name: Bytes("_review".utf8), value: [])

    fileprivate let caller: RecordPolicy.Caller
    fileprivate let mode: HoldMode
    fileprivate let summaryPrefix: String

    private var restricts: Bool { mode == .enforced && !caller.rights.contains(.restricted) }

    /// Those of the holds on the resource, and for a summary on its Consent.
    fileprivate func reasons(_ key: Bytes, in partition: Int?, _ view: SearchView) throws
        -> Set<RecoveryHold.Reason>
    {
        var own = try view.holds(on: key, in: partition).reasons
        // A restore has lost the Binary's stored label together with its letter's.
        if key.starts(with: "Binary/".utf8) {
            for letter in try view.patientRecords.referrers(of: key, anyBase: true) ?? [] {
                own.formUnion(
                    try view.holds(on: letter.record.key).reasons.intersection([
                        .restriction, .strictRestriction,
                    ]))
            }
        }
        guard key.starts(with: summaryPrefix.utf8), let id = ResourceKey(key)?.id else {
            return own
        }
        return own.union(
            try view.holds(on: KeptResource.key("Consent", id)).reasons.intersection([.optOut]))
    }

    fileprivate func withholds(_ type: String, for reasons: Set<RecoveryHold.Reason>) -> Bool {
        if reasons.contains(.erasure) || reasons.contains(.withdrawal) { return true }
        if reasons.contains(.optOut), type != "Consent", !caller.rights.contains(.override) {
            return true
        }
        // With authentication off, any caller may be a user. People are redacted instead.
        return restricts && reasons.restriction != .unrestricted
            && (caller.kind == .user || caller.mode == .off) && !Filing.personTypes.contains(type)
    }

    fileprivate func shown(_ found: Resource, in view: SearchView) throws -> Resource? {
        let stored: Resource = try view.flaggingReview(of: found, withTag: mode == .enforced)
        let reasons = try reasons(stored.record.key, in: stored.position.partition, view)
        guard !reasons.subtracting([.mergeTarget]).isEmpty else { return stored }
        if withholds(stored.key.type, for: reasons) {
            view.holdReads?.hasWithheld = true
            return nil
        }
        var record = stored.record
        (record.terms, record.checksum) = (
            (record.terms + [Self.term]).sortedWithoutDuplicates(), nil
        )
        // The registry takes a relative's restriction from the label.
        if mode == .enforced || stored.key.type == "RelatedPerson" || reasons.contains(.unmerge) {
            record.value = Self.labelled(stored.tree, for: reasons).serialized()
        }
        let marked = Resource(record, position: stored.position)
        guard restricts, reasons.restriction != .unrestricted,
            Filing.personTypes.contains(stored.key.type)
        else { return marked }
        return marked.flatMap { Redaction.apply(to: $0, reasons.restriction) }
    }

    private static func labelled(_ stored: JSONObject, for reasons: Set<RecoveryHold.Reason>)
        -> JSONValue
    {
        var (tree, meta) = (stored, stored["meta"]?.object ?? JSONObject())
        func add(_ code: JSONValue, of system: String, to list: String) {
            let coding: JSONValue = ["system": .string(system), "code": code]
            meta[list] = .array((meta[list]?.array ?? []).filter { $0 != coding } + [coding])
        }
        let system = "http://terminology.hl7.org/CodeSystem/v3-"
        if reasons.restriction != .unrestricted {
            add(
                reasons.restriction == .restricted ? "R" : "V", of: system + "Confidentiality",
                to: "security")
        }
        if reasons.contains(.invalidation) {
            add("REDACTED", of: system + "ObservationValue", to: "security")
        }
        if reasons.contains(.unmerge), let links = tree["link"]?.array {
            let others: [JSONValue] = links.filter { $0["type"] != "replaced-by" }
            tree["link"] = others.isEmpty ? .none : .some(.array(others))
        }
        add("held", of: "urn:spine:recovery", to: "tag")
        tree.set("meta", to: .object(meta), after: "id")
        return .object(tree)
    }
}

extension Resource {
    /// Whether the view that returned it found a recovery hold on it.
    package var isHeld: Bool { record.terms.contains(HoldScreen.term) }

    /// Whether that view found that it was written during a merge, and has not been reviewed.
    package var awaitsReview: Bool {
        record.checksum == nil && record.terms.contains(HoldScreen.reviewTerm)
    }
}

extension SearchView {
    /// Sets `Resource.awaitsReview`.
    ///
    /// - Parameter withTag: also adds the tag for readers. A service adds it to its own view of the resource.
    package func flaggingReview(of stored: Resource, withTag: Bool) throws -> Resource {
        guard try awaitsReview(stored) else { return stored }
        var record = stored.record
        record.terms = (record.terms + [HoldScreen.reviewTerm]).sortedWithoutDuplicates()
        record.checksum = nil
        if withTag {
            record.value = JSONValue.object(RecoveryHold.tagging(stored.tree, with: [.mergeWrite]))
                .serialized()
        }
        return Resource(record, position: stored.position) ?? stored
    }
}

extension FHIRFailure {
    package static func held(_ key: Bytes, for reasons: Set<RecoveryHold.Reason>) -> FHIRFailure {
        FHIRFailure(
            .conflicting, .lockError, reasons.explanation(for: String(decoding: key, as: UTF8.self))
        )
    }
}

extension Database {
    /// For a replay, which reads the stored content.
    package var passingHolds: Database { relaxingHolds(to: .passed) }

    package func relaxingHolds(to mode: HoldMode) -> Database {
        var other = self
        other.holdMode = max(holdMode, mode)
        return other
    }

    private var holdScreen: HoldScreen? {
        guard holdMode <= .service else { return nil }
        return HoldScreen(
            caller: access.policy, mode: holdMode, summaryPrefix: services.rules.summaryPrefix)
    }

    var holdJudge: Screen.Holds? {
        guard let holds = holdScreen else { return nil }
        return (
            concerns: { try !holds.reasons($0, in: $1.partitions?.own, $1).isEmpty },
            judge: holds.shown
        )
    }

    /// For a resource that the screen has withheld.
    ///
    /// - Throws: `conflicting` if a hold is the cause.
    func explainHold(on key: Bytes, in view: SearchView) throws {
        guard let holds = holdScreen, let type = ResourceKey(key)?.type else { return }
        let reasons = try holds.reasons(key, in: nil, view)
        let isLabel = access.policy.kind == .user && reasons.restriction != .unrestricted
        if isLabel || holds.withholds(type, for: reasons) {
            throw FHIRFailure.held(key, for: reasons)
        }
    }
}
