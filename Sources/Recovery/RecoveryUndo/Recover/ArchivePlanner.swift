import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import Synchronization

/// The part of a plan that follows from the archive alone: the damage, the exclusions and the later writes.
package struct ArchivePlanner {
    private static let authorsMax = 20
    private static let advice: String =
        "check the times and the names; a token's user is jwt:SUBJECT"

    /// Of the command line, for the commands that the plan suggests.
    package var options: [String] = []
    /// The keyspaces that the operator may not read.
    package var unreadable: [String] = []

    /// The archive provably has every write up to this time, so a revert ends there; nil if it has no proof.
    var provedThrough: UTCTime?
    let reader: LaterReader

    private let chain: Chain
    private let identities: [AgeIdentity]
    private let toTime: UTCTime?
    private let exclusions: Exclusions
    private let workspace: Workspace

    /// - Parameters:
    ///   - toTime: the last clean moment; nil to derive it.
    ///   - exclusions: if empty, the timeline suggests them.
    package init(
        _ chain: Chain, identities: [AgeIdentity], toTime: UTCTime? = nil,
        excluding exclusions: Exclusions = Exclusions(), workspace: Workspace
    ) {
        (self.chain, self.identities, self.workspace) = (chain, identities, workspace)
        (self.toTime, self.exclusions) = (toTime, exclusions)
        reader = LaterReader(identities: identities, workspace: workspace)
    }

    /// - Parameters:
    ///   - cluster: the ID of the cluster to change, in hexadecimal.
    ///   - live: the cluster to revert, whose audit log may be ahead of the repository's copy.
    package func plan(
        _ method: RecoveryPlan.Method, cluster: String, repository: String,
        on live: LiveCluster? = nil
    ) async throws -> RecoveryPlan {
        let (examined, extended) = try await examine(method, cluster, repository, live)
        var plan: RecoveryPlan = examined
        if !exclusions.entries.isEmpty {
            plan.excludedEntries = exclusions.entries.map { "\($0.actor)@\($0.time)" }
        }
        try await countLaterWrites(for: &plan, matched: extended)
        return plan
    }

    /// Adds the account that the plan should lead to, and puts its warnings ahead of the ordinary ones.
    ///
    /// - Parameter cluster: the one to revert, whose users and settings may be newer than the archive's.
    package func forecast(
        _ plan: inout RecoveryPlan, on cluster: (any ReconciledCluster)? = nil, csv: String? = nil
    ) async throws {
        var reconciliation = Reconciliation(
            plan, in: chain, identities: identities, options: options, workspace: workspace)
        reconciliation.scope.unreadable = unreadable
        let account: Account = try await reconciliation.forecast(cluster, csv: csv)
        plan.account = account
        // A rule that covers an administrative change is not mistyped, even if it covers no write.
        let matched: [Exclusions.Rule] = plan.exclusions.filter { rule in
            rule.revision == nil
                && account.changes.contains { change in
                    change.time.map { Exclusions([rule]).excludes(actor: change.author, at: $0) }
                        == true
                }
        }
        let dropped: Set<String> = Set(
            account.warnings + account.gaps.map(\.reason) + matched.map(Self.warning(ofUnmatched:)))
        plan.warnings =
            plan.returningDamage + account.warnings
            + plan.warnings.filter { !dropped.contains($0) && !ArchivedReverts.isAlarm($0) }
    }

    static func warning(ofUnmatched rule: Exclusions.Rule) -> String {
        "no archived write matches \(rule.argument); \(advice)"
    }

    /// Adds the changes by element to a plan that selects some.
    ///
    /// - Parameter impact: gets a revert's. A restore's report has every later write anyway.
    func preview(_ plan: inout RecoveryPlan, describingIn impact: ImpactReport?) async throws
        -> ElementPreview?
    {
        guard plan.corrections != nil else { return nil }
        let undo = try await ElementUndo(
            plan, among: try await reader.transactions(toRevertAfter: plan.clean, in: chain),
            workspace: workspace)
        let preview = try await ElementPreview(
            undo, describingIn: plan.method == .revert ? impact : nil, scratch: workspace.scratch)
        plan.expected += preview.totals
        plan.keyspaces = Set(plan.keyspaces + undo.bases.map(\.name)).sorted()
        return preview
    }

    /// The changes that the plan undoes.
    package func impact(of plan: RecoveryPlan, addingTo begun: ImpactReport? = nil) async throws
        -> ImpactReport
    {
        let operation: ImpactOperation =
            plan.method == .revert
            ? ImpactOperation(
                .revert(plan.revert.period, only: plan.revert.exclusions), scope: plan.revert.scope)
            : ImpactOperation(
                .restore(.time(plan.clean), point: nil, excluding: Exclusions(plan.exclusions)),
                scope: RecordScope(keyspace: nil, prefix: []))
        return try await operation.run(
            in: chain, reader: reader, addingTo: begun, workspace: workspace)
    }

    /// - Returns: also `Exclusions.extended`.
    @inline(never) private func examine(
        _ method: RecoveryPlan.Method, _ cluster: String, _ repository: String, _ live: LiveCluster?
    ) async throws -> (RecoveryPlan, Set<Exclusions.Rule>) {
        let doubts = Mutex<[String]>([])
        let recording = Workspace(scratch: workspace.scratch) { [workspace] line in
            workspace.note(line)
            let prefix: String = "warning: "
            if line.hasPrefix(prefix) {
                doubts.withLock { $0.append(String(line.dropFirst(prefix.count))) }
            }
        }
        let exclusions = try await exclusions.resolved(
            in: chain, reader: reader,
            cluster: exclusions.rules.isEmpty && exclusions.entries.isEmpty
                ? nil : try await live?.auditClient(), workspace: recording)
        let stated = Incident.statedMoment(toTime, exclusions)
        let whole = try await chain.withUntrusted(workspace: workspace)
        let trustedEnd = chain.spans.map(\.end).max() ?? .now
        let timeline = try await Timeline(
            of: whole, from: stated.map { min($0.adding(microseconds: 1), trustedEnd) },
            identities: identities, workspace: workspace)
        let incident = try Incident(
            .init(timeline), time: toTime, given: exclusions, trustedEnd: trustedEnd)
        let lastWrite = whole.entries.map(\.lastWrite).max() ?? timeline.to
        var plan = RecoveryPlan(
            method, of: incident,
            until: method == .restore ? max(timeline.to, lastWrite) : timeline.to,
            cluster: cluster, repository: repository, trust: chain.trust)
        plan.lastWrite = lastWrite
        if let first = try await chain.restoredSpan(after: plan.clean.adding(microseconds: 1)) {
            guard method == .revert else {
                throw BackupProblem(
                    .unreachable,
                    "\(plan.clean) is unreachable, because these backups begin after a restore, at \(first.start); recover with a later --to-time, and then make a second plan, which reverts the earlier damage in place"
                )
            }
            plan.backupsBegin = first.start
        }
        if method == .revert {
            endAtLastSegment(&plan)
            if let provedThrough, provedThrough > plan.clean {
                plan.until = min(plan.until, provedThrough)
            }
        } else {
            plan.warnings.append(chain.unprovedEnd)
        }
        plan.warnings += doubts.withLock { $0 }
        try await examineTakeovers(for: &plan, excludes: exclusions.rules.isEmpty, live)
        plan.timeline = AuthorTimeline(timeline, preferring: plan.rules.compactMap(\.actor))
        let current = chain.entries.filter { $0.sequence >= chain.spans.last?.point.sequence ?? 0 }
        plan.comparedKeyspaces = Set(current.flatMap(\.parts).map(\.keyspaceName))
            .subtracting([KeyspaceID.system.name]).sorted()
        plan.warnings += timeline.gaps.filter(\.isSuspect).map(\.description) + timeline.notes
        if method == .revert {
            let lasting = timeline.outliers.filter {
                [.keyspaceDeletion, .retention].contains($0.kind)
            }
            .prefix(10).map {
                "a revert cannot undo the \($0); see `spinectl backup restore --as`"
            }
            plan.warnings += lasting
            let excluded = Exclusions(plan.exclusions)
            plan.expunges = incident.expunges.filter { found in
                [found.first, found.last].contains {
                    excluded.excludes(actor: found.actor, at: $0)
                }
            }
            guard !plan.rules.isEmpty else {
                throw BackupProblem(
                    .refused,
                    lasting.first
                        ?? "the timeline shows no damage to revert; name the bad writes with --exclude NAME@FROM..TO"
                )
            }
        }
        let restored = try await RestorePlan(
            .time(plan.backupsBegin ?? plan.clean), in: chain, identities: identities)
        try await plan.describe(restored, in: chain, identities: identities)
        if method == .restore { try await addNewKeyspaces(to: &plan, after: restored) }
        try await warnOfUnlocked(in: &plan, restored)
        return (plan, exclusions.extended)
    }

    @inline(never) private func addNewKeyspaces(
        to plan: inout RecoveryPlan, after restored: RestorePlan
    )
        async throws
    {
        let groups: [RestoredKeyspace]
        do {
            groups = try await NewKeyspaces.groups(
                after: restored, in: chain, identities: identities, workspace: workspace
            ) { _ in true }
        } catch let problem as BackupProblem {
            return plan.warnings.append("the later keyspaces are not created again: \(problem)")
        }
        guard !groups.isEmpty else { return }
        let log = try await AdministrativeLog(
            Reconciliation(plan, in: chain, identities: identities, workspace: workspace), nil)
        let names: [String] = Set(groups.map(\.id.whole.name)).sorted().filter {
            !log.isForged(keyspace: $0)
        }
        plan.newKeyspaces = names.isEmpty ? nil : names
    }

    @inline(never) private func warnOfUnlocked(in plan: inout RecoveryPlan, _ restored: RestorePlan)
        async throws
    {
        guard !plan.excludedSubjects.isEmpty else { return }
        var locked: [String] = try await restored.lastLocks(
            in: chain, identities: identities, workspace: workspace)
        if plan.method == .restore { locked += plan.restore.lockedActors ?? [] }
        let tasks: [String] = plan.lockTasks(locked: locked)
        plan.warnings += tasks
    }

    /// A revert reads one span, and a new recovery point may reach further than the segments do.
    private func endAtLastSegment(_ plan: inout RecoveryPlan) {
        let (spans, clean): ([Chain.Span], UTCTime) = (chain.spans, plan.backupsBegin ?? plan.clean)
        guard let segment = chain.entries.lastIndex(where: { $0.kind == .segment }),
            let covering = spans.filter({ $0.start <= clean }).max(by: { $0.end < $1.end }),
            covering.following.contains(segment), clean < covering.end, covering.end < plan.until
        else { return }
        plan.until = covering.end
        guard spans.contains(where: { $0.start > covering.end }) else { return }
        plan.warnings.append(
            "writes after \(covering.end) are not undone, because only a recovery point has them so far; if the attack went on, make the plan again"
        )
    }

    /// Warns of the users whom an excluded actor has created, or whose passwords they have set.
    ///
    /// - Parameter excludes: adds a rule for each of them who has written since.
    @inline(never) private func examineTakeovers(
        for plan: inout RecoveryPlan, excludes: Bool, _ live: LiveCluster?
    ) async throws {
        guard plan.exclusions.contains(where: \.isAttributed) else { return }
        let task = Reconciliation(plan, in: chain, identities: identities, workspace: workspace)
        let takeovers: [AdministrativeLog.Takeover] = try await AdministrativeLog(task, live)
            .takeovers
        let start: UTCTime = plan.clean.adding(microseconds: 1)
        let rules: [Exclusions.Rule] = takeovers.map {
            Exclusions.Rule(actor: $0.user, from: max($0.request.time, start), to: $0.end)
        }
        var idle: [Exclusions] = rules.map { Exclusions([$0]) }
        if excludes, !rules.isEmpty {
            try await reader.transactions(toRevertAfter: plan.clean, in: chain).forEach { write in
                idle.removeAll { $0.excludes(write) }
            }
        }
        let unused: Set<Exclusions.Rule> = Set(idle.flatMap(\.rules))
        var found: [String] = []
        for (takeover, rule) in zip(takeovers, rules) where takeover.end ?? start >= start {
            let isAdded: Bool = !unused.contains(rule)
            if isAdded { plan.exclusions.append(rule) }
            found.append(
                "\(takeover.request.actor) created user \(takeover.user) or set their password at \(takeover.request.time); "
                    + (isAdded
                        ? "that user's writes are excluded too"
                        : "that user is not excluded, so consider --exclude \(rule.argument)"))
        }
        plan.warnings += Timeline.listed(found, "passwords were set by excluded users") { $0 }
    }

    /// - Parameter matched: periods that have matched a write by its audit entry. The plan may have given them a start.
    @inline(never) private func countLaterWrites(
        for plan: inout RecoveryPlan, matched: Set<Exclusions.Rule>
    ) async throws {
        let later = try await reader.transactions(toRevertAfter: plan.clean, in: chain)
        let holds = try await LaterHolds(
            later, excluding: plan.unheld, until: plan.until, workspace: workspace)
        if let warning = holds.warning { plan.warnings.append(warning) }
        // A rule for one transaction has been matched when it was resolved.
        var unmatched: [Exclusions] = plan.exclusions.filter { rule in
            var open: Exclusions.Rule = rule
            open.from = nil
            return rule.revision == nil && matched.isDisjoint(with: [rule, open])
        }.map { Exclusions([$0]) }
        let all = Exclusions(plan.exclusions)
        var namesakes: [Exclusions.Rule: String] = [:]
        var reverts = ArchivedReverts(after: plan.clean, excluding: all)
        let (isRestore, until): (Bool, UTCTime) = (plan.method == .restore, plan.until)
        try await later.forEach { write in
            if write.time <= until {
                reverts.take(
                    write,
                    isExcluded: isRestore ? all.excludesFromReplay(write) : all.excludes(write))
            }
            unmatched.removeAll { $0.excludes(write) }
            guard !unmatched.isEmpty, let actor = write.actor else { return }
            for rule in unmatched.flatMap(\.rules)
            where rule.missesByPrefix(actor, at: write.time) && !all.excludes(write) {
                namesakes[rule] = actor
            }
        }
        for rule in unmatched.flatMap(\.rules) {
            guard let actor = namesakes[rule] else { continue }
            throw BackupProblem(
                .refused,
                "no archived write matches \(CSV.escaped(rule.argument)), but \(CSV.escaped(actor)) wrote in that period; \(Self.advice)"
            )
        }
        guard plan.method == .restore || unmatched.count < plan.rules.count else {
            throw BackupProblem(
                .refused, "no archived write matches the exclusions; \(Self.advice)")
        }
        plan.warnings += unmatched.flatMap(\.rules).map(Self.warning(ofUnmatched:))
        plan.warnings.insert(contentsOf: reverts.returningDamage, at: 0)
        if isRestore { plan.warnings += reverts.repeated }
        guard isRestore else { return }
        let found = try await Replay(
            later, until: plan.until, excluding: Exclusions(plan.exclusions), workspace: workspace
        ).summary
        (plan.replayPlan, plan.keyspaces) = (found.plan, found.keyspaces)
        plan.expected.append(
            "later transactions: \(found.selected) to replay, \(found.excluded) excluded")
        plan.expected += found.authors.prefix(Self.authorsMax).map {
            "to replay: \($0.transactions) by \($0.actor)"
        }
        if found.authors.count > Self.authorsMax {
            plan.expected.append("the other authors are in the list of affected patients")
        }
        plan.warnings += found.gaps.map { "\($0)" }
        if found.untrusted > 0 {
            plan.warnings.append(
                "\(found.untrusted.counting("transaction")) reached the archive after the break-in, and an intruder could have forged any author"
            )
        }
    }
}
