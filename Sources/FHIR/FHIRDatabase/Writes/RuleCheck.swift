import FHIRSearch
import FHIRValidation
import Primitives
import RecordModel

/// Holds each attempt of one commit to the `BaseRules` whose marker that attempt compares.
struct RuleCheck: Sendable {
    private let db: Database
    private let validation: Validation
    private let base: String
    /// The caller's resources, with all their content.
    private let sent: [KeptResource]
    private var validatedUnder = BaseRules()
    private var findings: [Bytes: Findings]?
    private var verdict: OwnerRule.Verdict?

    init(db: Database, validation: Validation, base: String, sent: [KeptResource]) {
        (self.db, self.validation, self.base, self.sent) = (db, validation, base, sent)
    }

    /// Gives the resources their owners, and adds the conditions under which the checks hold.
    mutating func apply(_ rules: BaseRules, to writes: inout WriteSet) async throws(FHIRFailure) {
        // A replay repeats a write that met the rules of its time, with the owner that it had.
        guard writes.liftsHoldsOf == nil else { return }
        let changesOwnership: Bool = try GuideRule(db: db).authorize(
            from: rules, to: rules.after(writes))
        try await GuideRule(db: db).keepProfiles(of: rules.after(writes), through: writes)
        let found: OwnerRule.Verdict = try await OwnerRule(db: db).check(writes, rules)
        if writes.isFromClient, rules != validatedUnder {
            let added = writes.resources.dropFirst(sent.count).filter { $0.type == "Provenance" }
            findings = try await validation.validate(sent + added, against: rules, base: base)
            validatedUnder = rules
        }
        found.mark(&writes.resources)
        let pinned: Set<Compare> = Set(writes.compares)
        writes.compares += found.versions.flatMap { $1.compares($0) }.filter {
            !pinned.contains($0)
        }
        if found.overrides || changesOwnership { db.audit?.review?.noteWrite(breaking: [.owner]) }
        verdict = found
    }

    /// Makes the response show the owners and the warnings of the last attempt.
    func complete(_ result: inout Committed, wantsWarnings: Bool) {
        verdict?.mark(&result.resources)
        guard wantsWarnings, let findings else { return }
        for (number, resource) in sent.enumerated() {
            let known: Findings = result.findings[number]
            result.findings[number] += findings[resource.key]?.filter { !known.contains($0) } ?? []
        }
    }

    /// After a failed write: whether a resource has changed since its owner was read.
    func isOutdated() async throws(FHIRFailure) -> Bool {
        guard let versions = verdict?.versions, !versions.isEmpty else { return false }
        return try await db.asServer(.writeCheck).withView { view in
            try view.prefetch(Array(versions.keys))
            return try versions.contains {
                try !$0.value.isMet(by: view.record($0.key)?.modRevision)
            }
        }
    }
}
