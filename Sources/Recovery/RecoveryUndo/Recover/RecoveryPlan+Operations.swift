import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import WireProtocol

/// The operations that a plan's steps perform.
extension RecoveryPlan {
    /// The plan's repository, with the trust that the plan was made with.
    package func backups(identities: [AgeIdentity], workspace: Workspace) throws -> BackupReader {
        func signer(_ text: some StringProtocol) throws(BackupProblem) -> Signer {
            guard let key = Signer(parsing: String(text)) else {
                throw BackupProblem(
                    .malformed, "the plan's signer \(String(text).debugDescription) is not a key")
            }
            return key
        }
        let stolen: [(Signer, UTCTime)] = try distrusted.map { text in
            let key = text.prefix { $0 != "@" }
            return (try signer(key), try UTCTime(parsing: String(text.dropFirst(key.count + 1))))
        }
        guard !signers.isEmpty else { throw BackupProblem(.malformed, "the plan has no signer") }
        let trust = Trust(
            signers: try signers.map { try signer($0) },
            distrusted: Dictionary(stolen, uniquingKeysWith: min), trustedBefore: trustedBefore)
        return BackupReader(
            try RepositoryLocation(parsing: repository), trust: trust, identities: identities,
            workspace: workspace)
    }

    var restore: RestoreOperation {
        var restore = RestoreOperation(to: .time(clean), named: repository)
        (restore.holding, restore.holdsUntil) = (HoldPolicy(excluding: unheld), until)
        // A run repeats a step that it has not recorded.
        (restore.acceptsFinished, restore.promotes) = (true, true)
        (restore.resolvesExclusions, restore.newKeyspaces) = (false, newKeyspaces ?? [])
        // The plan has recorded the operator's choice.
        restore.allowsUnencrypted = !needsEncryption
        // One excluded transaction does not show that its author's tokens are stolen.
        restore.lockedActors = exclusions.filter { $0.revision == nil }.compactMap(\.actor)
        return restore
    }

    /// It has no expected hash: in a busy cluster, some record always changes before the approval, and is then kept.
    var revert: RevertOperation {
        let start: UTCTime = rules.compactMap(\.from).reduce(until, min)
        // An excluded write may have been replayed, or have affected others, after its own period.
        var revert = RevertOperation(
            undoing: start...until, scope: RecordScope(keyspace: nil, prefix: []))
        (revert.exclusions, revert.resolvesExclusions) = (Exclusions(exclusions), false)
        (revert.holding.exclusions, revert.spared) = (unheld, Exclusions(spared))
        return revert
    }

    /// The periods between the exclusions that name no author. An exact revert undoes no honest write in them.
    private var spared: [Exclusions.Rule] {
        let periods: [(from: UTCTime, to: UTCTime)] = exclusions.filter { !$0.isAttributed }.map {
            ($0.from ?? clean, $0.to ?? until)
        }
        var rules: [Exclusions.Rule] = []
        var next: UTCTime = clean
        for period in periods.sorted(by: { $0.from < $1.from }) {
            if next < period.from {
                rules.append(Exclusions.Rule(from: next, to: period.from.adding(microseconds: -1)))
            }
            next = max(next, period.to.adding(microseconds: 1))
        }
        return rules + [Exclusions.Rule(from: next)]
    }

    var replay: ReplayOperation {
        var replay = ReplayOperation(after: clean, until: until, excluding: Exclusions(exclusions))
        (replay.expectedHash, replay.resolvesExclusions) = (replayPlan, false)
        replay.createsKeyspaces = false
        return replay
    }

    /// For a cluster without backups.
    func backupSettings() throws -> Spine_V1_BackupSettings {
        var schedule = BackupSchedule(
            to: try RepositoryLocation(parsing: newRepository), recipients: recipients)
        schedule.keepSeconds = keepSeconds
        return schedule.settings(replacing: nil)
    }
}

extension Exclusions.Rule {
    /// It names a user or a transaction, so none of its writes is honest.
    var isAttributed: Bool { actor?.isEmpty == false || revision != nil }

    /// Whether it would match this write, but for the prefix `jwt:` in one of the two names.
    func missesByPrefix(_ author: String, at time: UTCTime) -> Bool {
        guard let actor, author == "jwt:\(actor)" || actor == "jwt:\(author)" else { return false }
        return (from ?? time) <= time && time <= (to ?? time)
    }
}

extension Reconciliation {
    /// - Parameter options: of the command line, for the identities and the cluster.
    package init(
        _ plan: RecoveryPlan, in chain: Chain, identities: [AgeIdentity], options: [String] = [],
        workspace: Workspace
    ) {
        self.init(
            Scope(
                plan.method, clean: plan.clean, until: plan.until, rules: plan.exclusions,
                repository: plan.repository), in: chain, identities: identities,
            workspace: workspace)
        (scope.newKeyspaces, scope.backupsBegin) = (plan.newKeyspaces ?? [], plan.backupsBegin)
        scope.corrections = plan.corrections ?? []
        scope.options =
            plan.signers.flatMap { ["--signer", $0] }
            + plan.distrusted.flatMap { ["--distrust", $0] } + options
        let needed: [(name: String, value: String, isMissing: Bool)] = [
            ("--identity", "FILE", true),
            ("--endpoints", "HOST:PORT", !options.contains("--context")),
            ("--credentials", "FILE", plan.restoresUsers && !options.contains("--context")),
        ]
        for option in needed where option.isMissing && !options.contains(option.name) {
            scope.options += [option.name, option.value]
        }
    }
}
