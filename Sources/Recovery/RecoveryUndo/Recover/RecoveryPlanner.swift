import AccessModel
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import WireProtocol

/// Makes a plan for one cluster: checks the cluster, pins the backups, and completes the `ArchivePlanner`'s plan.
package struct RecoveryPlanner {
    /// The last clean moment; nil to derive it.
    package var toTime: UTCTime?
    package var exclusions = Exclusions()
    package var newRepository: String?
    package var allowsUnencrypted = false
    /// Of the command line, for the commands that the plan suggests.
    package var options: [String] = []

    private let backups: BackupReader
    private let target: RecoveryTarget
    private var workspace: Workspace { backups.workspace }

    package init(from backups: BackupReader, on cluster: any ClusterAccess) {
        self.backups = backups
        target = RecoveryTarget(connection: cluster, workspace: backups.workspace)
    }

    package func writePlan(into directory: RecoveryDirectory) async throws {
        guard !directory.has(.progress), !directory.has(.report) else {
            throw BackupProblem(
                .refused,
                "the plan in \(directory.path) has begun to run; continue it with `spinectl recover run`, or choose a new directory"
            )
        }
        let (drafted, archive) = try await draft()
        var (plan, preview) = try await rehearse(drafted, archive, in: directory)
        try await target.reading {
            try await archive.forecast(&plan, on: $0, csv: directory[.forecast])
        }
        if plan.method == .revert, let count = plan.account?[changes: .unaccounted], count > 0 {
            plan.needs?.append(
                "before the run, an administrator undoes \(count.counting("change")) that a revert cannot, with the commands in the warnings; until then the run does not end with \"recovered\""
            )
        }
        try plan.requireRunnable()
        var page = RecoveryPage(.plan, of: plan, planSha256: try plan.hash())
        (page.timeline, page.account) = (plan.timeline, plan.account?.totals ?? [])
        page.examples = preview?.examples ?? []
        try directory.write(Bytes(page.html.utf8), to: .planPage)
        try directory.save(plan, as: .plan)
    }

    @inline(never) private func draft() async throws -> (RecoveryPlan, ArchivePlanner) {
        workspace.note("[1/4] checking keys and rights")
        _ = try await target.logIn(root: nil)
        let cluster = try await target.id()
        try await target.requireRights(toReplay: [])
        let location = backups.location
        // The audit log may move an exclusion's start back a little, and a transaction may be anywhere.
        let isDated: Bool = (try? exclusions.requireResolved()) != nil
        let stated = Incident.statedMoment(toTime, isDated ? exclusions : Exclusions())?.adding(
            seconds: -60)
        let period = stated.map {
            Chain.Period(from: min($0, backups.trust.trustedBefore ?? $0), to: nil)
        }
        var chain = try await backups.chain(for: period)
        let method = try await method(for: cluster, chain)
        let destination = try await destination(method, after: location)

        workspace.note("[2/4] pinning the backups")
        var warnings: [String] = []
        let pin = try await pin(chain.store, &warnings)

        workspace.note("[3/4] finding the damage")
        var provedThrough: UTCTime?
        if method == .revert {
            if let reason = try await target.awaitArchive() {
                warnings.append(
                    "writes after the archive's end are not examined or undone: \(reason)")
            }
            let end: UTCTime? = try await Chain.read(
                chain.store, for: period, trust: chain.trust, workspace: workspace
            ).spans.map(\.end).max()
            let (proved, late) = try await LateWrites.awaitProof(
                through: end, reading: period, from: backups, on: target.connection)
            try late?.requireFinal()
            (chain, provedThrough) = (proved, late == nil ? proved.provedThrough : nil)
        }
        var archive = ArchivePlanner(
            chain, identities: backups.identities, toTime: toTime, excluding: exclusions,
            workspace: workspace)
        archive.provedThrough = provedThrough
        (archive.options, archive.unreadable) = (options, try await target.unreadable(in: chain))
        var plan = try await target.reading {
            try await archive.plan(
                method, cluster: cluster, repository: Self.absolute(location),
                on: method == .revert ? $0 : nil)
        }
        (plan.pin, plan.newRepository) = (pin, destination)
        plan.warnings += warnings
        if plan.needsEncryption, allowsUnencrypted {
            plan.needsEncryption = false
            plan.warnings.append(
                "the source was encrypted, and the new cluster may store the records in clear")
        }
        if plan.needsEncryption { try await target.requireEncryption() }
        try await target.requireRights(toReplay: plan.keyspacesAtStart)
        try await stateNeeds(of: &plan)
        return (plan, archive)
    }

    private func stateNeeds(of plan: inout RecoveryPlan) async throws {
        var needs: [String] = [
            "a second person's `spinectl recover approve`, at most 24 hours before the run"
        ]
        if try await target.login() == .accepted {
            needs.append(
                "--credentials of a user of this cluster with the role recovery, who may write the keyspaces that are recovered, and should be able to read all; no --admin-password-file"
            )
        } else if plan.restoresUsers {
            needs.append(
                "--admin-password-file with a new password for root: the restore turns authentication on, locks the backup's users and drops its approvers"
            )
        }
        if let missing = try await target.missingGrants(on: plan.createdKeyspaces, for: plan) {
            let stops: Bool = missing.keyspaces.contains { plan.keyspaces.contains($0) }
            needs.append(
                "after the step restore has created \(missing.keyspaces.joined(separator: ", ")), an administrator of this cluster runs \(missing.commands); "
                    + (stops
                        ? "the run stops before the replay until then, and continues when it is repeated"
                        : "until then those records cannot be read or compared"))
        }
        if try await target.needsApprovalOfBackups(),
            let user = try await target.ownPolicy()?.users.keys.first
        {
            try plan.requestBackups(as: user)
            needs.append(
                "for the two-person rule: user \(user) runs the plan, and the approver's key is enrolled in this cluster under another name; the same approval then lets that user enable the new backups"
            )
        }
        plan.needs = needs
    }

    private func method(for cluster: String, _ chain: Chain)
        async throws -> RecoveryPlan.Method
    {
        try chain.requireNoFork()
        guard let point = chain.spans.last?.point else {
            throw chain.problems.first?.problem
                ?? BackupProblem(
                    .unreachable, "the repository has no complete recovery point that is trusted")
        }
        _ = try SealedDetails(
            opening: try await chain.manifest(of: point), with: backups.identities)
        guard String(point.cluster, radix: 16) == cluster else {
            try await target.requireEmpty(orFollowing: point.cluster)
            return .restore
        }
        guard backups.trust.trustedBefore == nil else {
            throw BackupProblem(
                .refused,
                "after a break-in, cluster \(cluster) cannot be trusted; give the --endpoints of a new, empty cluster with another --initial-cluster-token"
            )
        }
        return .revert
    }

    private static func absolute(_ location: RepositoryLocation) -> String {
        location.isDirectory ? URL(fileURLWithPath: "\(location)").standardized.path : "\(location)"
    }

    private func destination(_ method: RecoveryPlan.Method, after source: RepositoryLocation)
        async throws -> String
    {
        let given = try newRepository.map { Self.absolute(try RepositoryLocation(parsing: $0)) }
        let status = try await target.backups()
        let current = status.hasSettings ? status.settings.repository : nil
        if let given, let current, given != current {
            throw BackupProblem(
                .refused,
                "the cluster has backups enabled to \(CSV.escaped(current)); omit --new-repository")
        }
        let chosen = given ?? current ?? Self.absolute(source)
        guard method == .revert || chosen != Self.absolute(source) else {
            throw BackupProblem(
                .refused,
                "a restored cluster needs a repository of its own; give a --new-repository other than \(chosen)"
            )
        }
        return chosen
    }

    /// The pin ends with the day, so that all of a day's plans share it and later backups are still pruned.
    private func pin(_ store: any ObjectStore, _ warnings: inout [String]) async throws -> String? {
        let day = UTCTime.now.wholeSeconds.prefix(10)
        let pin = try Pin(
            name: "recover-\(day)", to: try UTCTime(parsing: "\(day)T23:59:59Z"),
            reason: "spinectl recover")
        do { try await pin.place(in: store) } catch {
            try Task.checkCancellation()
            warnings.append("the backups are not pinned, so stop `backup prune` yourself: \(error)")
            return nil
        }
        return pin.name
    }

    /// Makes the revert's dry run and the impact report, and replaces the files of an earlier plan.
    @inline(never) private func rehearse(
        _ draft: RecoveryPlan, _ archive: ArchivePlanner, in directory: RecoveryDirectory
    ) async throws -> (RecoveryPlan, ElementPreview?) {
        workspace.note("[4/4] listing the affected patients")
        var plan = draft
        let impact = ImpactReport(workspace: workspace)
        let preview: ElementPreview? = try await archive.preview(&plan, describingIn: impact)
        if preview != nil { try await target.requireRights(toReplay: plan.keyspacesAtStart) }
        if plan.steps.contains(.revert) {
            var revert = plan.revert
            (revert.isDryRun, revert.reader) = (true, archive.reader)
            let found = try await revert.run(from: backups, on: target.connection)
            try found.lateWrites?.requireFinal()
            plan.warnings += found.notices
            plan.revertPlan = found.plan
            plan.expected.append(
                "records: \(found.restored) to restore, \(found.deleted) to delete, \(found.amended) to amend, \(found.kept + found.review) to keep and review"
            )
        }
        try directory.remove(.plan, .planPage, .forecast, .approval, .clusterApproval, .impact)
        try await archive.impact(of: plan, addingTo: impact).write(into: directory[.impact])
        try preview?.write(to: directory[.elements])
        let totals = try impact.totals()
        plan.expected.append(
            "\(impact.summary.changes.counting("change")) undone\(plan.method == .restore ? " until the replay" : ""), for \(totals.patients.counting("patient")) and \(totals.organisations.count.counting("organisation"))"
        )
        plan.impactSha256 = try directory.impactHash()
        return (plan, preview)
    }
}
