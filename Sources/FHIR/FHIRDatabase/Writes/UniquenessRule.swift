import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The result of checking a write against the unique parameters.
///
/// Invariants:
/// 1. All guards come from one run of one view, so one revision stands for them all.
/// 2. A result with `outdatesCriteria` protects no write, because its check has stopped at the duplicate.
struct Uniqueness: Sendable {
    var parameters: UniqueParameters
    var guards: [DerivedGuard] = []
    /// In a partitioned base: the revisions at which the partitions were read, and `UniquenessCheck.keptVersions`.
    var revisions: [Int: Revision]?
    var keptVersions: [Bytes: Revision] = [:]
    /// Set if the write may change the parameters.
    var marker: PutRequest?
    /// The new parameters whose stored resources the view has not compared, and the guards of their survey.
    var unsurveyed: [UniqueParameter] = []
    var surveyGuards: [WriteGuard] = []
    /// The duplicate is newer than the caller's criteria, which may match it and so must be evaluated again.
    var outdatesCriteria = false

    /// Adds the conditions under which the result holds.
    func protect(_ writes: inout WriteSet) {
        precondition(
            guards.allSatisfy { $0.since == guards[0].since },
            "the guards of unique values have the revisions \(guards.map(\.since))")
        precondition(!outdatesCriteria, "a write with a duplicate would be applied")
        writes.compares += parameters.compares
        if let since = guards.first?.since {
            let common = WriteGuard(since: since, criteria: [], derived: guards)
            writes.guards.append(revisions.map(common.spread) ?? common)
        }
        writes.guards += surveyGuards
        writes.observed += keptVersions.flatMap { Precondition.version($1).compares($0) }
        if let marker {
            writes.records.append(marker)
            writes.uniqueFence = .put(parameters.marker)
        } else if parameters.isLeased {
            writes.uniqueFence = .compare(parameters.marker)
        }
    }
}

/// Enforces unique search parameters.
struct UniquenessRule: Sendable {
    let db: Database
    /// False reads a partitioned base's parameters from partition 1, in place of the member's copy.
    var usesCopy = true
    /// As in `Reversion`.
    var vacating: [Bytes] = []
    /// Receives the key of each stored resource that a duplicate concerns.
    var noteHolder: (@Sendable (Bytes) -> Void)?
    let survey = UniqueSurvey()

    /// - Throws: `conflicting` for a duplicate.
    func check(_ writes: WriteSet) async throws(FHIRFailure) -> Uniqueness {
        let known = try await db.uniqueParameters()
        let definitions = writes.resources.filter { $0.type == "SearchParameter" }.map(\.tree)
        let rules: BaseRules = try known.rules()
        // A stale rule would refuse the write before its compare could fail.
        let needsRules: Bool =
            writes.changesGuides
            || !known.isLeased
                && (rules.concern(writes) || !rules.all.isEmpty && writes.changesProfiles)
        guard
            !definitions.isEmpty || !usesCopy || needsRules
                || known.all.contains(where: { unique in
                    writes.resources.contains { $0.type == unique.type }
                })
        else { return Uniqueness(parameters: known) }
        do {
            return try await check(writes, adding: definitions, to: known)
        } catch {
            guard error.code == .duplicate, try await hasNewMatch(writes) else { throw error }
            return Uniqueness(parameters: UniqueParameters(), outdatesCriteria: true)
        }
    }

    private func check(
        _ writes: WriteSet, adding definitions: [JSONObject], to known: UniqueParameters
    ) async throws(FHIRFailure) -> Uniqueness {
        let inFirst: Revision? =
            try await known.isLeased && (!definitions.isEmpty || writes.changesGuides)
            ? db.call(LookupCall(lookups: []), in: PartitionLayout.first).revision : nil
        var (checked, snapshot) = try await ViewRunner(db).run(ViewOptions(isRechecked: true)) {
            view in
            var result = Uniqueness(parameters: known)
            if !known.isLeased {
                result.parameters = try db.settings.caches.uniqueParameters(in: view)
            }
            if inFirst != nil || !usesCopy { result.parameters = try UniqueParameters(view) }
            let current = result.parameters.all
            let added = UniqueParameter.added(by: definitions, to: current)
            // Any expression can be tested for duplicates, and the outcome tells of every resource.
            for unique in added { try db.access.require(.all(.search, of: unique.type)) }
            if let taken = (current + added).first(where: {
                definitions.contains(where: $0.isShadowed)
            }) {
                throw FHIRFailure(
                    .conflicting, .duplicate,
                    "SearchParameter/\(taken.source) defines '\(taken.code)' of \(taken.type) as unique. Update that resource, or choose another code"
                )
            }
            let rules: BaseRules = try result.parameters.rules()
            let next: BaseRules = rules.after(writes)
            if !added.isEmpty || !definitions.isEmpty && result.parameters.marker != nil
                || next != rules
            {
                result.marker = result.parameters.markerRecord(
                    after: inFirst ?? view.revision, rules: next)
            }
            var check = UniquenessCheck(
                view, writing: writes.resources.map { ($0.key, $0.tree) },
                deleting: writes.deletions + vacating)
            for (number, unique) in (current + added).enumerated() {
                guard
                    let duplicate = try check.duplicate(of: unique, isNew: number >= current.count)
                else { continue }
                guard !known.isLeased, case .stored(_, let revision) = duplicate.first,
                    writes.guards.contains(where: { $0.since < revision })
                else { throw failure(duplicate, writes) }
                result.outdatesCriteria = true
                return result
            }
            (result.guards, result.keptVersions) = (check.guards, check.keptVersions)
            result.unsurveyed = check.unsurveyed
            return result
        }
        if known.isLeased { checked.revisions = snapshot.revisions }
        for unique in checked.unsurveyed {
            let definition: JSONObject? = definitions.first { $0["id"]?.string == unique.source }
            let unchanged = try await survey.run(unique, definition ?? JSONObject(), in: db) {
                keys throws(FHIRFailure) in
                try await db.asServer(.writeCheck).withView { view in
                    var check = UniquenessCheck(
                        view, writing: [],
                        deleting: writes.resources.map(\.key) + writes.deletions + vacating)
                    if let duplicate = try check.duplicate(of: unique, storedAt: keys) {
                        throw failure(duplicate, writes)
                    }
                }
            }
            checked.surveyGuards.append(unchanged)
        }
        return checked
    }

    /// Whether a write may have failed only by the conditions that `Uniqueness.protect` added.
    func isOutdated(_ checked: Uniqueness, after failed: TxnResult, of writes: WriteSet)
        async throws(FHIRFailure) -> Bool
    {
        // A caller with guards of its own starts again by itself.
        if !checked.guards.isEmpty || !checked.surveyGuards.isEmpty, writes.guards.isEmpty,
            failed.results.isEmpty
        {
            return true
        }
        for (key, version) in checked.keptVersions
        where try await db.record(key)?.modRevision != version { return true }
        if checked.parameters.isLeased { return false }
        return try await db.uniqueMarker() != checked.parameters.marker
    }

    /// Whether criteria that found nothing in a partitioned base now have a match.
    private func hasNewMatch(_ writes: WriteSet) async throws(FHIRFailure) -> Bool {
        for criteria in writes.guards where criteria.foundNothing {
            if try await criteria.renewed?() == nil { return true }
        }
        return false
    }

    private func failure(_ duplicate: UniquenessCheck.Duplicate, _ writes: WriteSet) -> FHIRFailure
    {
        let (type, code) = (duplicate.parameter.type, duplicate.parameter.code)
        func name(_ holder: UniquenessCheck.Holder) -> String {
            switch holder {
            case .written(let number):
                guard case .written = duplicate.first else { return "this \(type)" }
                return "entry \(writes.resources[number].entry ?? number)"
            case .stored(let key, _):
                db.audit?.noteRead(key, nil)
                noteHolder?(key)
                // Only the author of a new parameter is known to see every resource: a facade applies its own rules.
                guard case .stored = duplicate.second else { return "another \(type)" }
                return String(decoding: key, as: UTF8.self)
            }
        }
        let failure = FHIRFailure(
            .conflicting, .duplicate,
            "The parameter '\(code)' must be unique, but \(name(duplicate.second)) and \(name(duplicate.first)) share a value"
        )
        guard case .written(let number) = duplicate.second else { return failure }
        return writes.resources[number].located(failure)
    }
}
