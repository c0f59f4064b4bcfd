import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Takes a `WriteSet` through all checks, and applies it.
///
/// Invariants:
/// 1. The checks keep the caller's deletions and resources in their order, and add resources only after them. Responses
///    and audit entries find a write's result by its index.
/// 2. The checks keep all of the caller's conditions, and only add their own.
/// 3. Each of the caller's resources has one entry in `Committed.findings`.
final class Commit: Sendable {
    let db: Database
    private let unscreened: Database
    let base: String
    let wantsWarnings: Bool
    let subscriptions: SubscriptionRules

    init(db: Database, base: String, wantsWarnings: Bool, subscriptions: SubscriptionRules) {
        self.db = db
        unscreened = db.unscreened
        self.base = base
        self.wantsWarnings = wantsWarnings
        self.subscriptions = subscriptions
    }

    /// It repeats the write itself if one of its own conditions fails. The caller repeats it for the others.
    func run(_ writes: WriteSet) async throws(FHIRFailure) -> Committed {
        let documents = DocumentRule(writes, db: db, base: base)
        let (sent, first, broken) = try await prepared(writes, documents)
        var validating = unscreened
        // The same resources are validated again.
        if writes.ids?.isRenewal == true { validating.dropValidationBudgets() }
        try await subscriptions.check(sent, base: base, db)
        let findings: [Findings] =
            try await writes.wasValidated
            ? sent.map { _ in [] }
            : Validation(validating).validate(sent, base: base, wantsWarnings: wantsWarnings)
        precondition(
            findings.count == writes.resources.count,
            "\(writes.resources.count) resources have \(findings.count) lists of findings")
        let unmatched: [Bytes: String] =
            try await writes.guards.isEmpty
            ? [:] : OwnCriteriaRule(db, base: base).check(sent, guards: writes.guards)
        let uploads = try await documents?.upload(first.resources)
        var unique = UniquenessRule(db: unscreened)
        var (allowed, rules, attempts) = (first, broken, 0)
        var ruleCheck: RuleCheck?
        var failed: (result: Committed, isOwnFault: Bool)?
        return try await db.transact(retries: db.limits.rereadsMax) { [self] () -> Committed? in
            if let failed {
                let before = allowed.allCompares
                (_, allowed, rules) = try await prepared(writes, documents)
                if !failed.isOwnFault, allowed.allCompares == before {
                    attempts += 1
                    // The failed condition may be one of the reference checks.
                    guard db.settings.checksReferences, attempts <= db.limits.conflictRetriesMax
                    else { return failed.result }
                }
            }
            var checked = allowed
            if let uploads { DocumentRule.mark(uploads, in: &checked) }
            let uniqueness = try await unique.check(checked)
            var result = Committed(
                applied: .unsent, resources: allowed.resources, findings: findings,
                warnings: allowed.warnings)
            if uniqueness.outdatesCriteria { return result }
            uniqueness.protect(&checked)
            let inForce: BaseRules = try uniqueness.parameters.rules()
            if !inForce.all.isEmpty || uniqueness.marker != nil {
                var check: RuleCheck =
                    ruleCheck
                    ?? RuleCheck(db: db, validation: Validation(validating), base: base, sent: sent)
                try await check.apply(inForce, to: &checked)
                check.complete(&result, wantsWarnings: wantsWarnings)
                ruleCheck = check
            } else {
                ruleCheck = nil
            }
            if db.settings.checksReferences {
                try await ReferentialIntegrity(db: db).check(&checked)
            }
            Self.checkInvariants(of: checked, from: writes)
            db.audit?.review?.noteWrite(breaking: rules)
            if checked.joinsStrangers, let reason = checked.mergeOverride {
                db.audit?.noteMismatchOverride(reason: reason)
            }
            result.applied = try await applyAudited(checked)
            if result.succeeded {
                if let parts = result.applied.parts, !parts.references.isEmpty {
                    result.resources.fillVersions { parts.references[$0] ?? [:] }
                }
                if !checked.separations.isEmpty || !checked.mergedInRegistry.isEmpty {
                    result.warning =
                        await db.followSeparations(of: checked, result.applied) ?? result.warning
                }
                for (key, text) in unmatched {
                    let earlier: String? = result.warnings[key] ?? result.warning
                    result.warnings[key] = earlier.map { "\($0). \(text)" } ?? text
                }
                return result
            }
            if result.applied.hadOldParameters {
                (unique.usesCopy, failed) = (false, (result, true))
                return nil
            }
            // The caller searches again. Repeating its old guards would lock their partitions in vain.
            if writes.guards.contains(where: { $0.byPartition.count > 1 }) { return result }
            var isOutdated = try await unique.isOutdated(
                uniqueness, after: result.applied.result, of: writes)
            if !isOutdated, let ruleCheck { isOutdated = try await ruleCheck.isOutdated() }
            let hasOwn = allowed.allCompares.count > writes.allCompares.count
            guard isOutdated || hasOwn || db.settings.checksReferences else { return result }
            failed = (
                result, isOutdated || hasOwn && writes.allCompares.isEmpty && writes.guards.isEmpty
            )
            return nil
        }
    }

    /// The messages leave out the keys, which may be NHS numbers.
    private static func checkInvariants(of checked: WriteSet, from given: WriteSet) {
        precondition(
            checked.deletions == given.deletions
                && checked.resources.starts(with: given.resources) { $0.key == $1.key },
            "a check has dropped or reordered a write")
        precondition(
            checked.compares.starts(with: given.compares)
                && checked.observed.starts(with: given.observed)
                && checked.guards.starts(with: given.guards) { $0.criteria == $1.criteria },
            "a check has dropped a condition of the write")
    }

    /// Completes and authorizes the writes, and adds the compares under which the result holds.
    ///
    /// - Returns: also the resources with only their markers and links resolved. The writer answers for that content.
    private func prepared(_ given: WriteSet, _ documents: DocumentRule?) async throws(FHIRFailure)
        -> (
            sent: [KeptResource], writes: WriteSet, broken: Set<RecordPolicy.Rule>
        )
    {
        var writes = given
        let replaced = try await replacedVersions(of: given)
        let stored = replaced.compactMapValues(\.tree)
        for (number, resource) in given.resources.enumerated() {
            try resource.checkWhole(replacing: stored[resource.key])
            if resource.type == "Subscription" {
                subscriptions.requestHandshake(for: &writes.resources[number])
            }
        }
        try await documents?.resolveMarkers(&writes)
        try await LinkResolver(db: db, requestBase: base).resolve(&writes, stored: stored)
        let sent: [KeptResource] = writes.resources
        lazy var pinned: Set<Compare> = Set(given.compares)
        let created: [KeptResource] = sent.filter { !$0.hasNewID && replaced[$0.key] == nil }
        let deleted = try await remains(
            ofDeleted: created.filter {
                $0.keepsLabels || $0.type == "Patient" && $0.method == .put
            }.map(\.key))
        let last: [Bytes: JSONObject] = deleted.isEmpty ? stored : stored.merging(deleted) { $1 }
        for (number, resource) in sent.enumerated()
        where resource.needsStoredVersion || resource.type == "Patient" && !resource.hasNewID {
            if resource.needsStoredVersion, let tree = last[resource.key] {
                writes.warnings[resource.key] = writes.resources[number].inherit(from: tree)
            }
            let version = replaced[resource.key].map { Precondition.version($0.version) } ?? .absent
            let compares = version.compares(resource.key)
            // Without a compare of its own, a conflict is left to the caller's retries.
            if !resource.isEdit { writes.compares += compares.filter { !pinned.contains($0) } }
        }
        writes = try await ScopeCheck(db: unscreened).authorized(writes)
        let broken = try await db.policy?.check(&writes, in: db) ?? []
        if writes.changesGuides { try await GuideRule(db: unscreened).admit(&writes) }
        try await LinkRule(db: db).check(&writes, stored: last)
        try await MergeComparison.check(&writes, stored: stored, in: db)
        for resource in sent {
            guard let failure = resource.mistypedLabel else { continue }
            guard db.access.policy.mode != .enforced else { throw resource.located(failure) }
            writes.warnings[resource.key] = failure.diagnostics
        }
        for resource in writes.resources { try resource.checkNoMask() }
        writes.compares += try await SubscriptionQuota(db: db, rules: subscriptions).check(writes)
        if let provenance = given.provenance {
            try await ProvenanceRule(db: db, base: base).add(provenance, to: &writes)
        }
        try await BinaryRule(db: db, base: base).protect(&writes)
        try await IdentityRule(db: db).add(to: &writes, stored: last)
        return (sent, writes, broken)
    }

    /// The stored versions that affect the resources. They may be stale, which saves a round to the leader: the write
    /// then fails its compare, and the next read sees the change.
    private func replacedVersions(of writes: WriteSet) async throws(FHIRFailure)
        -> [Bytes: (version: Revision, tree: JSONObject?)]
    {
        let resources: [KeptResource] = writes.resources
        if resources.count == 1, resources[0].isEdit, let known = writes.replaced[resources[0].key]
        {
            return [resources[0].key: (known.record.modRevision, known.tree)]
        }
        let keys = resources.filter {
            $0.needsStoredVersion || $0.type == "Patient" && !$0.hasNewID
        }.map {
            ($0.key, $0.isEdit, $0.keepsLabels)
        }
        guard !keys.isEmpty else { return [:] }
        return try await db.withView(linearizable: false, isBrief: FHIRContext.isOnLoop) { view in
            var versions: [Bytes: (version: Revision, tree: JSONObject?)] = [:]
            for (key, isEdit, keepsLabels) in keys {
                guard let record = try view.record(key) else { continue }
                guard record.matchesChecksum || !keepsLabels else {
                    throw FHIRFailure(
                        .conflicting, .conflict,
                        "The stored version of \(String(decoding: key, as: UTF8.self)) fails its checksum, so its security "
                            + "labels and tags cannot be kept. Send them in meta, with the meta.versionId and If-Match of version \(record.modRevision)"
                    )
                }
                // A record that is damaged or is no resource can still be replaced.
                let json = record.matchesChecksum ? try? JSONParser.parse(record.value) : nil
                lazy var mayHaveLabels: Bool = record.value.firstRange(of: "security".utf8) != nil
                // An update needs only these elements, and may replace a much larger resource.
                let members = json?.object?.members.filter {
                    isEdit || $0.name == "meta" || $0.name == "channel" || $0.name == "link"
                        || $0.name == "securityContext" || $0.name.hasPrefix("deceased")
                        || $0.name == "extension" && key.starts(with: "Patient/".utf8)
                        || Filing.nesting.contains($0.name) && mayHaveLabels
                }
                versions[key] = (record.modRevision, members.map { JSONObject($0) })
            }
            return versions
        }
    }

    /// The security labels that resources had when they were deleted, and the facts that Patients have left. No compare can
    /// tell a deleted key from an unused one, so this read must not be stale.
    private func remains(ofDeleted keys: [Bytes]) async throws(FHIRFailure) -> [Bytes: JSONObject] {
        guard !keys.isEmpty else { return [:] }
        return try await db.asServer(.writeCheck).withView(isBrief: FHIRContext.isOnLoop) { view in
            try keys.reduce(into: [:]) { found, key in
                let name: ResourceKey? = ResourceKey(key)
                found[key] = try name.flatMap {
                    $0.type == "Patient" ? try view.patientRecords.remainingFacts(of: $0.id) : nil
                }
                guard let last = try view.lastContent(of: key) else { return }
                var kept: JSONObject = found[key] ?? JSONObject()
                kept["meta"] = last["meta"]?["security"].map { ["security": $0] } ?? kept["meta"]
                for name in Filing.nesting + ["securityContext"] { kept[name] = last[name] }
                found[key] = kept
            }
        }
    }

    func applyAudited(_ writes: WriteSet) async throws(FHIRFailure) -> AppliedTxn {
        let applied: AppliedTxn = try await submit(writes)
        if writes.changesIdentity, applied.result.succeeded {
            try await IdentityWitness(ofOwn: db)?.confirm(
                applied.parts?.partitions ?? [PartitionLayout.first], of: db)
        }
        return applied
    }

    private func submit(_ writes: WriteSet) async throws(FHIRFailure) -> AppliedTxn {
        guard let audit = db.audit, writes.isAudited(in: db) else {
            return try await db.apply(writes, base: base)
        }
        let applied: AppliedTxn
        do throws(FHIRFailure) {
            applied = try await db.apply(writes, base: base)
        } catch {
            // The write may have been applied.
            if error.kind == .outcomeUnknown {
                for resource in writes.resources {
                    audit.noteWritten(resource.key, resource.filing, RecordUse(.write))
                }
                for key in writes.deletions { audit.noteWritten(key, nil, RecordUse(.write)) }
            }
            throw error
        }
        guard applied.result.succeeded else { return applied }
        // The replaced versions may belong to other patients.
        var replaced: [Record] = []
        for result in applied.result.results.prefix(writes.deletions.count + writes.resources.count)
        {
            if case .put(let previous?) = result { replaced.append(previous) }
            if case .deleteRange(_, let previous) = result { replaced += previous }
        }
        let (existing, stored) = (Set(replaced.map(\.key)), Set(writes.resources.map(\.key)))
        for resource in writes.resources {
            let action: RecordUse.Action = existing.contains(resource.key) ? .update : .create
            audit.noteStored(resource, action, at: applied.revision(of: resource.key))
        }
        await EventLoopExecutor.leave(toParse: replaced) {
            for record in replaced {
                let action: RecordUse.Action = stored.contains(record.key) ? .update : .delete
                let use = RecordUse(action, version: applied.revision(of: record.key))
                audit.noteReplaced(
                    record, by: writes.resources.first { $0.key == record.key }?.filing.tree, use)
                if let known = writes.replaced[record.key] {
                    audit.noteWritten(record.key, Filing(known.tree), use)
                } else {
                    audit.noteWritten(record, use)
                }
            }
        }
        return applied
    }
}
