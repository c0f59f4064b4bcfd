import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import Synchronization

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryUndo

/// Recovers from the attack, and compares the result with the model.
extension AttackRun {
    struct Outcome {
        var account: Account
        /// The records that the reconciliation has refused or listed by itself.
        var flagged: Set<Name>
        /// The records that differ from the model, and that the revert or replay has not listed.
        var overlooked: Set<Name>
    }

    /// - Throws: a `ModelFailure` with the transcript.
    static func run(_ script: AttackScript, with bug: PlannerBug? = nil) async throws -> (
        outcome: Outcome, tally: AttackTally
    ) {
        let run = try await AttackRun(script)
        do {
            try await run.play()
            return (try await run.recoverFromAttack(script.style, with: bug), run.tally)
        } catch {
            let base: String = script.isPartitioned ? "partitioned" : "plain"
            let setting: String =
                bug == nil ? "SPINE_ATTACK_SEEDS=\(script.seed)" : "SPINE_TEST_LARGE=1"
            let planted: String = bug.map { ", with the bug \($0)" } ?? ""
            let lines: [String] = run.transcript.lines.withLock { $0 }
            throw ModelFailure(
                description: """
                    seed \(script.seed) (\(script.method), \(base), \(script.style)\(planted)): \(error)
                    Repeat it with: \(setting) swift test --filter AttackTests
                    \(lines.joined(separator: "\n"))
                    """)
        }
    }

    private func require(_ holds: Bool, _ text: @autoclosure () -> String) throws {
        if !holds { throw ModelFailure(description: text()) }
    }

    private func plan(_ method: RecoveryPlan.Method, _ rules: [Exclusions.Rule]) async throws
        -> InProcessRecovery
    {
        let release: [UTCTime] = model.events.filter { $0.actor == "registry" }.map(\.time)
        var narrow = Exclusions.Rule(actor: "registry", from: release.first, to: release.last)
        narrow.element = "Patient.birthDate"
        let recovery = try await InProcessRecovery(
            method, excluding: Exclusions(rules + (release.isEmpty ? [] : [narrow])),
            forecasts: random.below(8) == 0, of: cluster,
            from: backups, workspace: Workspace { [transcript] in transcript.add($0) })
        let plan: RecoveryPlan = recovery.plan
        transcript.add("\(method) to \(plan.clean), excluding \(plan.rules.map(\.argument))")
        for line in plan.damage + plan.warnings { transcript.add("plan: \(line)") }
        try require(plan.account?[.unaccounted] ?? 0 == 0, "the forecast has unaccounted records")
        return recovery
    }

    private func exclude(_ rules: [Exclusions.Rule]) {
        for (index, event) in model.events.enumerated() {
            for rule in rules
            where rule.actor ?? event.actor == event.actor && rule.from ?? epoch <= event.time
                && event.time <= rule.to ?? event.time
            {
                model.events[index].isExcluded = true
            }
        }
    }

    func recoverFromEarlierAttack() async throws {
        let start: UTCTime? = model.events.first { $0.actor == "oscar" }?.time
        let rules: [Exclusions.Rule] = [.init(actor: "oscar", from: start)]
        let recovery = try await plan(script.earlier == .restoreBefore ? .restore : .revert, rules)
        exclude(rules)
        try await recovery.run(with: nil)
        let listed: Set<Name> = try await compare(recovery, bug: nil).listed
        (cluster, live) = (recovery.cluster, try recovery.cluster.contents())
        tally.add("earlier \(script.earlier)")
        guard script.earlier != .restoreBefore else {
            try await cluster.clearHolds()
            (model, backups) = (AttackModel(start: live), try await MemoryBackups(of: cluster))
            return
        }
        // The reviewers accept the listed records as they are.
        let expected: AttackModel.Records = model.expected
        let accepted: [Name] = Set(expected.keys).union(live.keys).filter {
            expected[$0] != live[$0]
        }
        .sorted()
        listedEarlier = listed.union(accepted)
        guard !accepted.isEmpty else { return }
        model.events.append(
            AttackModel.Event(
                actor: "", time: epoch,
                changes: accepted.map { Change(name: $0, edit: .set(live[$0])) }))
    }

    private func operatorsRules(_ style: AttackScript.Style) -> [Exclusions.Rule] {
        script.attackers.flatMap { attacker -> [Exclusions.Rule] in
            let forged: [AttackModel.Event] = model.events.filter {
                $0.isForged && $0.actor == attacker.name
            }
            let (from, to): (UTCTime?, UTCTime?) = (forged.first?.time, forged.last?.time)
            switch style {
            case .timeline: return []
            case .transactions:
                return forged.map {
                    .init(keyspace: $0.commit?.group, revision: $0.commit?.revision)
                }
            case .periods where !attacker.isSlow: return [.init(from: from, to: to)]
            case .actors, .periods:
                return [.init(actor: attacker.name, from: from, to: random.pick([to, nil]))]
            }
        }
    }

    private func recoverFromAttack(_ style: AttackScript.Style, with bug: PlannerBug?) async throws
        -> Outcome
    {
        let rules: [Exclusions.Rule] = operatorsRules(style)
        let recovery: InProcessRecovery
        do { recovery = try await plan(script.method, rules) } catch let problem as BackupProblem
            where problem.kind == .refused && style == .timeline
            && script.attackers.allSatisfy(\.isSlow)
        {
            // Creates can hide slow deletions from the timeline. The planner then asks for exclusions.
            tally.add("no default plan")
            return try await recoverFromAttack(.actors, with: bug)
        }
        switch style {
        case .actors, .periods: exclude(rules)
        case .transactions:
            for (index, event) in model.events.enumerated() where event.isForged {
                model.events[index].isExcluded = true
            }
        case .timeline:
            try checkSuspects(of: recovery.plan)
            exclude(recovery.plan.exclusions)
        }
        // Clients go on writing while the plan waits for its approval.
        for action in [AttackScript.Action.update, .patientWrite]
        where script.method == .revert && random.below(2) == 0 {
            try await take(AttackScript.Step(milliseconds: 0, actor: "bob", action: action))
        }
        try await recovery.run(with: bug)
        let outcome: Outcome = try await compare(recovery, bug: bug).outcome
        if bug == nil { try await checkAdministration(recovery, outcome.account) }
        tally.add("corrected by element", recovery.corrected)
        tally.add("attackers: \(script.attackers.count)")
        for attacker in script.attackers { tally.add(attacker.isSlow ? "slow" : "fast") }
        return outcome
    }

    /// A default plan excludes each attacker, or else warns of them, and excludes nobody else.
    private func checkSuspects(of plan: RecoveryPlan) throws {
        let excluded: Set<String> = Set(plan.exclusions.map { $0.actor ?? "everybody" })
        let innocent: Set<String> = excluded.subtracting(script.attackers.map(\.name) + ["oscar"])
        try require(innocent.isEmpty, "the default plan excludes \(innocent.sorted())")
        for name in script.attackers.map(\.name) {
            tally.add(excluded.contains(name) ? "suspect excluded" : "suspect in a warning")
            try require(
                excluded.contains(name) || plan.warnings.contains { $0.contains(name) },
                "the default plan does not name \(name)")
        }
    }

    private func compare(_ recovery: InProcessRecovery, bug: PlannerBug?) async throws -> (
        outcome: Outcome, listed: Set<Name>
    ) {
        let (account, differences) = try await recovery.reconcile()
        for (name, found) in differences.sorted(by: { $0.key < $1.key })
        where found.kind != "excluded" {
            transcript.add("\(found.kind): \(name): \(found.note)")
        }
        for change in account.changes { transcript.add("\(change.state): \(change.sentence)") }
        func names(_ kinds: String...) -> Set<Name> {
            Set(differences.filter { kinds.contains($0.value.kind) }.keys)
        }
        try require(account.gaps.isEmpty, "the account has gaps: \(account.gaps)")
        try require(
            bug != nil || account[.unaccounted] == 0,
            "a correct recovery leaves \(names("unaccounted").sorted()) unaccounted")

        let (expected, actual) = (model.expected, try recovery.cluster.contents())
        let wrong: Set<Name> = Set(expected.keys).union(actual.keys).filter {
            expected[$0] != actual[$0]
        }
        let listed: Set<Name> = names("unaccounted", "review", "held", "doubtful")
        let known: Set<Name> = listed.union(listedEarlier)
        let holds: [RecoveryHold] = try recovery.cluster.holds()
        let marked: Set<String> = Set(holds.filter { $0.mark == .wrongMerge }.map(\.resource))
        let changes: [Change] = model.events.filter { !$0.isExcluded }.flatMap(\.changes)
        for name in wrong.subtracting(known).sorted() {
            // The patient lacks a write that went to another's record, which is listed.
            let isMarked: Bool =
                (marked.contains(name.key) || bug != nil)
                && changes.contains {
                    $0.route.contains(name.patient ?? "") && known.contains($0.target)
                }
            let isInListedLoad: Bool = account.changes.contains {
                $0.keyspace == name.keyspace && $0.records != nil && $0.state != .settled
            }
            // The archive does not show that an honest version from before the clean moment stood on an earlier forgery.
            let writers: [String] = model.events.filter {
                ($0.actor == "oscar" || !$0.isExcluded) && $0.changes.contains { $0.target == name }
            }.map(\.actor)
            let isWarnedOf: Bool =
                writers.contains("oscar") && writers.last != "oscar"
                && recovery.plan.warnings.contains { $0.contains("or that forgery returns") }
            try require(
                isMarked || isInListedLoad || isWarnedOf,
                "\(name) is \(actual[name].map { "\($0)" } ?? "absent"), the model has \(expected[name].map { "\($0)" } ?? "none"), and nothing lists it"
            )
            tally.add(isMarked ? "marked" : isInListedLoad ? "in a listed load" : "in a warning")
        }
        let erased: Set<Name> = Set(
            model.events.flatMap(\.changes).filter { $0.edit == .expunge }.map(\.name))
        for change in model.changesInUndoneMerges(after: recovery.plan.clean) {
            tally.add("write in an undone merge")
            try require(
                known.union(erased).contains(change.target),
                "\(change.target) was written through a merge that was undone, and is not listed")
        }
        if bug == nil, recovery.plan.method == .restore {
            try checkMarks(holds, of: recovery, lacking: wrong.subtracting(erased), erased: erased)
        }

        let written: Set<Name> = Set(
            model.events.filter { $0.time > recovery.plan.clean }.flatMap(\.changes).map(\.target))
        tally.add("recovered exactly", written.subtracting(wrong).subtracting(known).count)
        tally.add("left to people", written.intersection(wrong.union(known)).count)
        for (kind, count) in account.records { tally.add(kind, count) }
        tally.add("hold", holds.count { $0.mark == nil })
        let outcome = Outcome(
            account: account, flagged: names("unaccounted", "doubtful"),
            overlooked: wrong.subtracting(recovery.listed.keys))
        return (outcome, listed)
    }

    /// A patient's record says that it is out of date if a write to it was set aside, and not otherwise.
    private func checkMarks(
        _ holds: [RecoveryHold], of recovery: InProcessRecovery, lacking: Set<Name>,
        erased: Set<Name>
    ) throws {
        let base: KeyspaceID = recovery.cluster.base
        let marked: Set<Name> = Set(
            holds.filter { $0.mark == .outOfDate }.compactMap(\.markedRecord).map {
                Name($0, in: base)
            })
        let setAside: Set<Name> = Set(recovery.listed.keys.filter { $0.id == base })
        let silent: Set<Name> = lacking.intersection(setAside).subtracting(marked)
        try require(silent.isEmpty, "no mark says that \(silent.sorted()) lack a write")
        // An excluded period without an author may have honest writes, so it has marks too.
        guard script.style != .periods else { return }
        let needless: Set<Name> = marked.subtracting(setAside).subtracting(erased)
        try require(needless.isEmpty, "the marks of \(needless.sorted()) outlast their replay")
    }

    /// A revert leaves these changes to the operator, so its account is complete once the forged ones are undone.
    private func checkAdministration(_ recovery: InProcessRecovery, _ account: Account) async throws
    {
        let cluster: MemoryCluster = recovery.cluster
        for change in administration
        where change.time > recovery.plan.clean && change.isInForce(cluster) == change.isForged {
            let isNamed: Bool = recovery.plan.exclusions.contains { $0.actor == change.actor }
            // If no rule names its author, the account can only say who made it.
            try require(
                account.changes.contains {
                    $0.description.contains(change.subject) && $0.author == change.actor
                        && ($0.state != .settled || change.isForged && !isNamed)
                }, "the account has no task for \(change.subject)")
            tally.add(
                change.isForged ? "forged administration listed" : "lost administration listed")
        }
        guard !account.isComplete else { return }
        for change in administration where change.isForged { change.undo(cluster) }
        let again: Account = try await recovery.reconcile().0
        try require(again.isComplete, "after the remedies, the account has \(again.lines)")
        tally.add("complete after remedies")
    }
}
