import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// Performs a plan's remaining steps. Each is recorded after it has ended, so each must be safe to repeat.
package struct RecoveryRun {
    private typealias Outcome = RecoveryReport.Outcome

    static let keptListedMax = 100_000

    package internal(set) var report: RecoveryReport
    /// Set once this value has made or changed the list.
    package internal(set) var worklist: Worklist?
    /// Of the command line, for the commands that the report suggests.
    package var options: [String] = []
    /// As in `RestoreOperation`.
    package var documentBucket: String?
    let directory: RecoveryDirectory
    let backups: BackupReader
    let target: RecoveryTarget
    private let reader: LaterReader
    private var administrator: Administrator?

    var plan: RecoveryPlan { report.plan }
    var connection: any ClusterAccess { target.connection }
    var workspace: Workspace { backups.workspace }
    /// For corrections. A replay takes a revert's mark to undo the replayed versions, and would write them again if it were
    /// repeated.
    var correcting: any ClusterAccess { plan.method == .revert ? connection.reverting : connection }

    /// - Parameter administrator: for a restore that turns authentication on.
    package init(
        _ report: RecoveryReport, in directory: RecoveryDirectory, from backups: BackupReader,
        on cluster: any ClusterAccess, administrator: Administrator?
    ) {
        (self.report, self.directory, self.backups) = (report, directory, backups)
        (self.administrator, reader) = (administrator, LaterReader(backups))
        target = RecoveryTarget(connection: cluster, workspace: backups.workspace)
    }

    package mutating func finish() async throws {
        if !report.remaining.isEmpty { try plan.requireRunnable() }
        workspace.note("checking the cluster, the keys and the rights")
        try await checkCluster()
        guard !report.remaining.isEmpty else { return }
        for warning in plan.returningDamage { workspace.warn(CSV.escaped(warning)) }
        try await checkBackups()
        if report.remaining.contains(.backups), let problem = try await submitClusterApproval() {
            // A run that has begun must not leave the records half recovered for want of an approval.
            guard directory.has(.progress) else {
                throw BackupProblem(.refused, "\(problem); nothing was done")
            }
            workspace.warn("the step backups will stop: \(problem)")
        }
        try directory.save(report, as: .progress)
        for step in report.remaining {
            workspace.note("[\(report.steps.count + 1)/\(plan.steps.count)] \(step)")
            do {
                let outcome = try await perform(step)
                report.steps.append(outcome)
                try directory.save(report, as: .progress)
                workspace.note(CSV.escaped(outcome.detail))
            } catch {
                workspace.note(
                    "the step \(step) has not finished; fix the cause, and run this command again")
                throw error
            }
        }
    }

    mutating func checkCluster() async throws {
        guard administrator == nil || plan.method == .restore else {
            throw BackupProblem(
                .refused, "a revert keeps the cluster's users; omit --admin-password-file")
        }
        guard documentBucket == nil || plan.method == .restore else {
            throw BackupProblem(
                .refused, "a revert keeps the cluster's bucket; omit --document-bucket")
        }
        let (isSecured, root) = try await target.logIn(root: administrator)
        administrator = root
        let cluster = try await target.id()
        guard cluster == plan.cluster else {
            throw BackupProblem(
                .refused,
                "the plan is for cluster \(CSV.escaped(plan.cluster)), and this is another cluster (\(cluster)); nothing was done"
            )
        }
        guard isSecured || root != nil || !plan.restoresUsers else { throw Administrator.missing }
        try await target.requireRights(toReplay: plan.keyspacesAtStart)
        try await target.requireRestored(at: report.resumedRevisions)
        if plan.needsEncryption, report.steps.isEmpty { try await target.requireEncryption() }
        guard let documentBucket, !report.steps.isEmpty,
            try await target.ask({ try await $0.documentLocation() })?.url != documentBucket
        else { return }
        throw BackupProblem(
            .refused,
            "the restore has ended with another bucket; omit --document-bucket, and change it with `spinectl settings set document-bucket`"
        )
    }

    /// - Returns: what the two-person rule still needs for the step `backups`, if anything.
    private func submitClusterApproval() async throws -> String? {
        guard try await target.needsApprovalOfBackups() else { return nil }
        let rule =
            "under this cluster's two-person rule, enabling the new backups needs an approval"
        guard let request = try plan.clusterApprovalRequest() else {
            return
                "\(rule) that the plan does not include; make the plan again, or run `spinectl backup enable` yourself"
        }
        let user: String = try await target.ownPolicy()?.users.keys.first ?? ""
        guard user == request.actor else {
            return
                "\(rule), and the plan's is for user \(CSV.escaped(request.actor)), not \(CSV.escaped(user)); run it as that user"
        }
        let approve =
            "a second person runs `spinectl recover approve \(directory.path)` with a key that is enrolled in this cluster (`spinectl approval enrol`)"
        guard directory.has(.clusterApproval),
            let approval = Approval(file: try directory.read(.clusterApproval)),
            approval.requestDigest == (try Crypto.sha256(request.encoded))
        else { return "\(rule); \(approve)" }
        return try await target.submit(approval).map {
            "\(rule), and the cluster refuses that of \(CSV.escaped(approval.signer)) (\(CSV.escaped($0))); \(approve)"
        }
    }

    func chain() async throws -> Chain {
        try await backups.chain(for: Chain.Period(from: plan.clean, to: nil))
    }

    private func checkBackups() async throws {
        let (identities, chain) = (backups.identities, try await chain())
        let newest = try chain.entry(withSHA256: plan.manifestSha256)
        _ = try SealedDetails(opening: try await chain.manifest(of: newest), with: identities)
        guard !directory.has(.progress) else { return }
        try directory.checkImpact(of: plan)
        if plan.method == .restore, try await hasGrown(chain) {
            throw BackupProblem(
                .refused,
                "the old cluster has archived writes since the plan was made, and they would be lost; stop it, and make the plan again"
            )
        }
    }

    private func hasGrown(_ chain: Chain) async throws -> Bool {
        try await chain.withUntrusted(workspace: workspace).hasWrites(after: plan.lastWrite)
    }

    @inline(never) private mutating func perform(_ step: RecoveryPlan.Step) async throws -> Outcome
    {
        switch step {
        case .restore: try await restore()
        case .revert: try await revert()
        case .replay: try await replay()
        case .correct: try await correct(with: reader)
        case .verify: try await verify()
        case .release: try await release()
        case .backups: try await startBackups()
        case .reconcile: try await reconcile()
        }
    }

    private mutating func restore() async throws -> Outcome {
        var restore = plan.restore
        (restore.administrator, restore.reader) = (administrator, reader)
        restore.documentBucket = documentBucket
        restore.needsBucket = try await chain().withUntrusted(workspace: workspace).entries
            .contains { $0.documents > 0 && $0.covered > plan.clean }
        let done = try await restore.run(from: .repository(backups), on: connection, workspace)
        var versions = 0
        for (group, state) in zip(done.source.keyspaces, done.states)
        where !group.isClosed && state != RestoreState.none {
            report.digests[group.id.name] = "\(group.withoutHolds.digest)"
            report.resumedRevisions[group.id.name] = state.resumedRevision
            versions += Int(group.withoutHolds.rowCount)
        }
        report.counts["versions"] = versions
        return Outcome(
            .restore,
            "\(versions.counting("version")) restored as of \(plan.clean), and every digest matches"
        )
    }

    private mutating func revert() async throws -> Outcome {
        var revert = plan.revert
        let list = ReviewList(scratch: workspace.scratch)
        (revert.limit, revert.reviewList) = (Self.keptListedMax, list)
        revert.reader = reader
        let done = try await revert.run(from: backups, on: connection)
        try directory.save(done, as: .kept)
        for orphan in done.orphans {
            guard let base = KeyspaceID(name: orphan.keyspace) else { continue }
            try list.add(
                Bytes(orphan.key.utf8), in: base,
                reason: ReviewList.orphanPrefix
                    + "it refers to \(orphan.refersTo), which the revert deleted")
        }
        try list.write(to: directory[.revertList])
        try done.lateWrites?.requireFinal(or: "the archived writes are undone, but ")
        // An interrupted run's records count as unchanged.
        let reverted = done.written + done.unchanged
        report.counts["reverted"] = reverted
        let kept: Int = done.kept + done.review
        report.counts["kept"] = kept
        report.counts["orphans"] = done.orphaned
        return Outcome(
            .revert,
            "\(reverted.counting("record")) reverted, \(kept) kept"
                + (done.plan == plan.revertPlan ? "" : "; some have changed since the plan")
                + (done.orphaned > 0 ? "; \(done.orphaned.counting("orphan"))" : "")
                + detail(of: done.notices))
    }

    /// Notices that are no tasks of their own, since the reconciliation counts their holds.
    private func detail(of notices: [String]) -> String {
        notices.map { "; \($0)" }.joined()
    }

    @inline(never) private func requireRightsOnCreatedKeyspaces() async throws {
        guard try await target.missingGrants(on: plan.createdKeyspaces, for: plan) != nil else {
            return
        }
        // One that was loaded after the clean moment, or created by an excluded user, is not restored.
        let existing: [String] = try await target.ask { client -> [String] in
            try await client.keyspaces()?.map(\.name) ?? []
        }
        let restored: [String] = plan.createdKeyspaces.filter { existing.contains($0) }
        guard let missing = try await target.missingGrants(on: restored, for: plan),
            missing.keyspaces.contains(where: { plan.keyspaces.contains($0) })
        else { return }
        throw BackupProblem(
            .refused,
            "permission denied: the restore has created \(missing.keyspaces.joined(separator: ", ")), which you may not yet read and write; keep clients away, have an administrator of this cluster run \(missing.commands), and repeat this command"
        )
    }

    private mutating func replay() async throws -> Outcome {
        try await requireRightsOnCreatedKeyspaces()
        var replay = plan.replay
        let list = ReviewList(scratch: workspace.scratch)
        (replay.reviewDirectory, replay.reviewList) = (directory[.review], list)
        replay.reader = reader
        let done = try await replay.run(from: backups, on: connection)
        try list.write(to: directory[.replayList])
        report.counts["replayed"] = done.replayed
        report.counts["excluded"] = done.excluded
        report.counts["review"] = done.review
        if done.redundant > 0 { report.counts["redundant"] = done.redundant }
        return Outcome(
            .replay,
            "\(done.replayed.counting("transaction")) replayed, \(done.excluded) excluded, \(done.review) set aside"
                + (done.redundant > 0
                    ? ", \(done.redundant) skipped because their results were already there" : ""))
    }

    private mutating func verify() async throws -> Outcome {
        let notices = try await holdSubscriptions()
        if plan.steps.contains(.revert) {
            var revert = plan.revert
            revert.isDryRun = true
            let merged = ReviewList(scratch: workspace.scratch)
            // A wrong merge was in force until the revert ended, so clients may have written through it meanwhile.
            if let reason = try await target.awaitArchive() {
                workspace.warn("writes during the revert are not examined: \(reason)")
            }
            revert.mergedList = merged
            let left = try await revert.run(from: backups, on: connection)
            if !merged.isEmpty { try merged.write(to: directory[.mergesList]) }
            guard left.written == 0 else {
                // The next run reverts again, once the obstacles are gone.
                report.steps.removeAll { $0.step == .revert }
                try directory.save(report, as: .progress)
                throw BackupProblem(
                    .refused,
                    "\(left.written.counting("record")) still to revert: \((left.obstacles ?? []).joined(separator: ". ")). Then repeat this command"
                )
            }
        }
        let documents: String = try await repairDocuments()
        let holds = try await HoldsOperation().run(on: connection, workspace).total
        report.counts["holds"] = holds
        let found: String = plan.steps.contains(.revert) ? "nothing more to revert, " : ""
        return Outcome(
            .verify, "\(found)\(holds.counting("hold")) left\(documents)" + detail(of: notices))
    }

    /// A restored cluster delivers nothing before its release. A revert holds them itself.
    private func holdSubscriptions() async throws -> [String] {
        let users = plan.exclusions.compactMap(\.actor)
        let groups = report.digests.keys.compactMap { KeyspaceID(nameOrShard: $0) }
        var notices: [String] = []
        for home in SuspectSubscriptions.homes(among: users.isEmpty ? [] : groups) {
            let found = try await connection.run(keyspace: home.name) {
                try await SuspectSubscriptions(of: users, in: home, $0)
            }
            try await connection.run(keyspace: found.base.name) {
                try await found.hold(through: $0)
            }
            notices += found.notices
        }
        return notices
    }

    /// Writes after the plan's end: the old cluster's, or those of an attacker who is still at work.
    func uncoveredWrites() async throws -> [String] {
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
        let later = try await reader.transactions(after: plan.until, in: try await chain())
        let exclusions = plan.unheld
        var count = 0
        try await later.forEach {
            if exclusions.excludes($0) { count += 1 }
        }
        return count == 0
            ? []
            : [
                "excluded users have made \(count.counting("more transaction")) after \(plan.until); lock them out with `spinectl user lock`, and make another plan"
            ]
    }

    private func release() async throws -> Outcome {
        _ = try await target.ask { try await $0.changeBackups(MethodPath.Backup.release) }
        return Outcome(.release, "FHIR Subscriptions deliver")
    }

    private mutating func startBackups() async throws -> Outcome {
        if try await !target.backups().hasSettings,
            let request = try await target.enableBackups(try plan.backupSettings())
        {
            throw BackupProblem(
                .refused,
                "enabling the new backups needs a second person's approval, and the cluster has none that is valid. Give the output of this command to `spinectl approval submit`, after an enrolled approver other than you has run it: spinectl approval sign --signing-key FILE \(CSV.escaped(request))"
            )
        }
        if let reason = try await target.awaitArchive() {
            throw BackupProblem(
                .refused,
                "the recovered records are not backed up: \(reason); `spinectl backup enable` can change the settings"
            )
        }
        let status = try await target.backups()
        report.backupSigner = status.signer
        return Outcome(
            .backups, "the recovered records are in \(status.settings.repository)")
    }
}
