import ArgumentParser
import BackupRepository
import Diagnosis
import ObjectStorage
import OperatorTools
import Primitives
import RecordModel
import RecoveryTools
import WireProtocol

/// Performs a plan's remaining steps. Each is recorded after it has ended, so each must be safe to repeat.
struct RecoveryRun {
    private typealias Outcome = RecoveryReport.Outcome

    private(set) var report: RecoveryReport
    private let verbs: RecoveryVerbs
    private let trust: TrustOptions
    private let adminPasswordFile: String?

    private var plan: RecoveryPlan { verbs.plan }
    private var directory: RecoveryDirectory { verbs.directory }
    private var target: RecoveryTarget { RecoveryTarget(connection: verbs.connection) }

    init(_ report: RecoveryReport, _ verbs: RecoveryVerbs, adminPasswordFile: String?) throws {
        (self.report, self.verbs, self.adminPasswordFile) = (report, verbs, adminPasswordFile)
        trust = try TrustOptions.parse(verbs.trust)
    }

    mutating func finish() async throws {
        complain("checking the cluster, the keys and the rights")
        try await checkCluster()
        guard !report.remaining.isEmpty else { return }
        try await checkBackups()
        try directory.save(report, as: .progress)
        for step in report.remaining {
            complain("[\(report.steps.count + 1)/\(plan.steps.count)] \(step)")
            do {
                let outcome = try await perform(step)
                report.steps.append(outcome)
                try directory.save(report, as: .progress)
                complain(escaped(outcome.detail))
            } catch {
                complain(
                    "the step \(step) has not finished; fix the cause, and run this command again")
                throw error
            }
        }
    }

    private func checkCluster() async throws {
        guard adminPasswordFile == nil || plan.method == .restore else {
            throw refusal("a revert keeps the cluster's users; omit --admin-password-file")
        }
        let root = try adminPasswordFile.map {
            try Administrator(
                password: try PasswordOptions.read($0, option: "--admin-password-file"))
        }
        let isSecured = try await target.isSecured()
        if isSecured, let root { ConnectionOptions.use(root.credentials) }
        let cluster = try await target.id()
        guard cluster == plan.cluster else {
            throw refusal(
                "the plan is for cluster \(escaped(plan.cluster)), and this is another cluster (\(cluster)); nothing was done"
            )
        }
        guard isSecured || root != nil || !plan.restoresUsers else { throw Administrator.missing }
        try await target.requireRights(toReplay: plan.keyspaces)
        try await target.requireLevel()
        try await target.requireRestored(at: report.resumedRevisions)
        if plan.needsEncryption, report.steps.isEmpty { try await target.requireEncryption() }
    }

    private func chain() async throws -> Chain {
        try await trust.chain(
            at: try RepositoryLocation(parsing: plan.repository),
            for: Chain.Period(from: plan.clean, to: nil))
    }

    private func checkBackups() async throws {
        let (identities, chain) = (try trust.identities(), try await chain())
        let newest = try chain.entry(withSHA256: plan.manifestSha256)
        _ = try SealedDetails(opening: try await chain.manifest(of: newest), with: identities)
        guard !directory.has(.progress) else { return }
        try directory.checkImpact(of: plan)
        if plan.method == .restore, try await hasGrown(chain) {
            throw refusal(
                "the old cluster has archived writes since the plan was made, and they would be lost; stop it, and make the plan again"
            )
        }
    }

    private func hasGrown(_ chain: Chain) async throws -> Bool {
        try await chain.withUntrusted(workspace: trust.workspace).hasWrites(after: plan.lastWrite)
    }

    @inline(never) private mutating func perform(_ step: RecoveryPlan.Step) async throws -> Outcome
    {
        switch step {
        case .restore: try await restore()
        case .revert: try await revert()
        case .replay: try await replay()
        case .verify: try await verify()
        case .release: try await release()
        case .backups: try await startBackups()
        }
    }

    private mutating func restore() async throws -> Outcome {
        let groups = try await verbs.restore(adminPasswordFile: adminPasswordFile)
        for group in groups {
            report.digests[group.name] = group.digest
            report.resumedRevisions[group.name] = group.resumedRevision
        }
        let versions = groups.reduce(0) { $0 + $1.versions }
        report.counts["versions"] = versions
        return Outcome(
            .restore,
            "\(versions.counting("version")) restored as of \(plan.clean), and every digest matches",
            tasks: plan.restoresUsers
                ? [
                    "review the locked users, unlock them with `spinectl user passwd`, and enrol the approvers again"
                ] : [])
    }

    private mutating func revert() async throws -> Outcome {
        let done = try await verbs.revert(isDryRun: false)
        // An interrupted run's records count as unchanged.
        let reverted = done.written + done.unchanged
        report.counts["reverted"] = reverted
        report.counts["kept"] = done.kept
        return Outcome(
            .revert,
            "\(reverted.counting("record")) reverted, \(done.kept) kept"
                + (done.plan == plan.revertPlan ? "" : "; some have changed since the plan"),
            tasks: done.heldSubscriptions
                + (done.kept + done.orphaned > 0
                    ? [
                        "review \(done.kept.counting("kept record")) and \(done.orphaned.counting("orphan")) in \(directory[.kept])"
                    ] : []))
    }

    private mutating func replay() async throws -> Outcome {
        let done = try await verbs.replay()
        report.counts["replayed"] = done.replayed
        report.counts["excluded"] = done.excluded
        report.counts["review"] = done.review
        return Outcome(
            .replay,
            "\(done.replayed.counting("transaction")) replayed, \(done.excluded) excluded, \(done.review) set aside",
            tasks: done.review > 0
                ? [
                    "review \(done.review.counting("transaction")) in \(directory[.review]), and send each organisation its file from there"
                ] : [])
    }

    private mutating func verify() async throws -> Outcome {
        var tasks = try await holdSubscriptions() + uncoveredWrites()
        if plan.method == .revert, !plan.steps.contains(.replay) {
            let left = try await verbs.revert(isDryRun: true)
            guard left.written == 0 else {
                throw refusal(
                    "\(left.written.counting("record")) still to revert; make a plan in a new directory"
                )
            }
        }
        let health = Report(
            try await verbs.connection.survey().facts,
            skipping: Set(Check.allCases).subtracting([.quorum, .alarms, .keyspaces]))
        tasks += health.findings.filter { $0.severity == .critical }.map {
            "see `spinectl doctor`: \($0.summary)"
        }
        tasks += health.gaps.prefix(1).map {
            "run `spinectl doctor`, since a check was not made: \($0.reason)"
        }
        let findings = tasks.count
        let holds = try await verbs.holdCount()
        report.counts["holds"] = holds
        if holds > 0 {
            tasks.append("review \(holds.counting("hold")) with `spinectl backup holds list`")
        }
        return Outcome(
            .verify, "\(findings.counting("finding")), \(holds.counting("hold")) left", tasks: tasks
        )
    }

    /// A restored cluster delivers nothing before its release. A revert holds them itself.
    private func holdSubscriptions() async throws -> [String] {
        let users = plan.exclusions.compactMap(\.actor)
        let groups = report.digests.keys.compactMap { KeyspaceID(nameOrShard: $0) }
        var notices: [String] = []
        for home in SuspectSubscriptions.homes(among: users.isEmpty ? [] : groups) {
            let found = try await verbs.connection.run(keyspace: home.name) {
                try await SuspectSubscriptions(of: users, in: home, $0)
            }
            try await verbs.connection.run(keyspace: found.base.name) {
                try await found.hold(through: $0)
            }
            notices += found.notices
        }
        return notices
    }

    /// Writes after the plan's end: the old cluster's, or those of an attacker who is still at work.
    private func uncoveredWrites() async throws -> [String] {
        guard plan.method == .revert else {
            return try await hasGrown(try await chain())
                ? [
                    "stop the old cluster, and `spinectl backup replay` what it has archived after \(plan.until)"
                ] : []
        }
        guard
            plan.exclusions.contains(where: {
                $0.actor != nil && $0.to.map { $0 > plan.until } ?? true
            })
        else { return [] }
        if let reason = try await target.awaitArchive() {
            return [
                "search the audit log for excluded users' writes after \(plan.until): \(reason)"
            ]
        }
        let later = try await LaterTransactions(
            after: plan.until, in: try await chain(), identities: try trust.identities(),
            workspace: trust.workspace)
        let exclusions = plan.unheld
        var count = 0
        try await later.forEach {
            if exclusions.excludes(actor: $0.actor, at: $0.time) { count += 1 }
        }
        return count == 0
            ? []
            : [
                "excluded users have made \(count.counting("more transaction")) after \(plan.until); lock them out, and make another plan"
            ]
    }

    private func release() async throws -> Outcome {
        try await verbs.release()
        return Outcome(
            .release, "FHIR Subscriptions deliver",
            tasks: ["if PDS creates patients, assign it a fresh block of NHS numbers"])
    }

    private mutating func startBackups() async throws -> Outcome {
        if try await !target.backups().hasSettings { try await verbs.enableBackups() }
        if let reason = try await target.awaitArchive() {
            throw refusal(
                "the recovered records are not backed up: \(reason); `spinectl backup enable` can change the settings"
            )
        }
        let status = try await target.backups()
        report.backupSigner = status.signer
        var tasks: [String] = []
        if plan.method == .revert {
            tasks.append("send each organisation its file from \(directory[.impact])")
        }
        if !plan.signers.contains(status.signer) {
            tasks.append("keep the new backups' signer offline: \(status.signer)")
        }
        if let pin = plan.pin {
            tasks.append(
                "when the incident is closed, run `spinectl backup unpin \(pin)` on \(plan.repository)"
            )
        }
        return Outcome(
            .backups, "the recovered records are in \(status.settings.repository)", tasks: tasks)
    }
}
