import AccessModel
import BackupRepository
import FHIRSearch
import Foundation
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// The end of a run: the comparison with the archive, and the worklist that the cluster's state leaves.
extension RecoveryRun {
    /// Reconciles again and writes the worklist. It changes neither the cluster, the progress nor the report.
    package mutating func check() async throws {
        try await requireRecovered()
        _ = try await compare(into: .currentDifferences)
    }

    mutating func requireRecovered() async throws {
        guard report.remaining.allSatisfy({ $0 == .backups || $0 == .reconcile }) else {
            throw BackupProblem(
                .refused,
                "the plan in \(directory.path) has not run to its end; continue it with `spinectl recover run`"
            )
        }
        if plan.formatVersion == 1, !directory.has(.revertList), !directory.has(.replayList) {
            workspace.warn(
                "a plan of version 1 has no lists, so the records that it listed for review may count as unaccounted"
            )
        }
        try await checkCluster()
    }

    /// - Throws: if a difference is unaccounted for, so that the step stays open and no report is signed.
    mutating func reconcile() async throws -> RecoveryReport.Outcome {
        _ = try await compare(into: .differences)
        let outcome: RecoveryReport.Outcome = report.steps.removeLast()
        guard let account = report.account, !account.isComplete else { return outcome }
        let items: [String] = (worklist?.printed ?? []).map {
            "to do: \($0.sentence); close it with `\($0.command)`"
        }
        for line in account.lines.filter({ !outcome.tasks.contains($0) }) + items {
            workspace.note(CSV.escaped(line))
        }
        throw BackupProblem(
            .refused,
            "the recovery is incomplete, with \(account.unaccounted.counting("unaccounted difference")); close the blocking items in \(directory[.currentPage]) or \(directory[.worklistTable])"
        )
    }

    mutating func show(_ list: Worklist) throws {
        (worklist, report.worklist) = (list, list.totals)
        try directory.write(Bytes(report.html(signedBy: nil, listing: list).utf8), to: .currentPage)
    }

    /// Writes the differences, the worklist and its page, and ends `report` with the step `reconcile`.
    ///
    /// - Parameter ids: of the items whose records the result is to keep.
    mutating func compare(into list: RecoveryDirectory.File, wanting ids: [String] = [])
        async throws -> WorklistBuilder
    {
        if plan.method == .revert, let reason = try await target.awaitArchive() {
            workspace.warn("the archive lacks the newest writes: \(reason)")
        }
        let chain: Chain = try await chain()
        var reconciliation = Reconciliation(
            plan, in: chain, identities: backups.identities, options: options, workspace: workspace)
        reconciliation.scope.unreadable = try await target.unreadable(in: chain)
        reconciliation.scope.recovered =
            report.steps.last { [.revert, .replay, .correct].contains($0.step) }?.finished
        let lists: [RecoveryDirectory.File] = [
            .revertList, .replayList, .mergesList, .conflictsList, .acceptedList,
        ]
        let (reviews, csv) = (lists.filter(directory.has).map { directory[$0] }, directory[list])
        let builder = try WorklistBuilder(
            in: directory, options: options, wanting: ids, scratch: workspace.scratch)
        let open = OpenRecords(scratch: workspace.scratch) { try builder.add($0) }
        try await builder.addHolds(of: connection, by: plan, to: open, workspace)
        let account: Account = try await target.reading {
            try await reconciliation.check($0, reviews: reviews, csv: csv, open: open)
        }
        account.limitation.map(workspace.warn)
        report.account = account
        report.counts["holds"] = builder.holds
        report.outstanding = [
            "holds": builder.holds, "marks": builder.marks,
            "reviews": account[.review] + account[.doubtful],
        ]
        for change in open.changes { try builder.add(change) }
        let tasks: [String] = try await addTasks(
            after: account, in: chain, options: reconciliation.scope.options, to: builder)
        let done: Worklist = try builder.finish(limitation: account.limitation)
        let records: [String] = [done.totals.records].filter { $0 > 0 }.map {
            "close the items of \($0.counting("record")) in \(directory[.worklistTable])"
        }
        report.steps.removeAll { $0.step == .reconcile }
        for index in report.steps.indices { report.steps[index].tasks = [] }
        report.steps.append(
            RecoveryReport.Outcome(
                .reconcile,
                account.isComplete
                    ? account.limitation.map { "no difference is unaccounted for, but \($0)" }
                        ?? "every difference from the archive is accounted for"
                    : account.unaccounted.counting("unaccounted difference"),
                tasks: try tasks.filter { try !builder.isAccepted($0) } + records))
        try show(done)
        return builder
    }

    /// - Returns: the tasks and the administrative changes, as the signed report words them.
    @inline(never) private func addTasks(
        after account: Account, in chain: Chain, options: [String], to builder: WorklistBuilder
    ) async throws -> [String] {
        var tasks: [String] = reviewTasks(account, options: options)
        tasks += try await connection.healthTasks()
        // The account misses an excluded user's later write that another has replaced, or that it may not read.
        tasks += try await uncoveredWrites()
        tasks += try await exclusionTasks()
        tasks += try await documentTasks()
        if plan.method == .restore {
            tasks.append(chain.unprovedEnd)
            tasks += try await accessTasks()
            tasks += try await numberBlockTasks()
        }
        tasks += closingTasks(backupSigner: try await target.backups().signer)
        let locks: [String: [String]] = Dictionary(
            plan.excludedSubjects.map { (RecoveryPlan.lockTask(of: $0), ["user", "lock", $0]) }
        ) { $1 }
        for task in plan.returningDamage + account.otherTasks + tasks {
            try builder.add(task: task, closedBy: locks[task])
        }
        if let pin = plan.pin, try await isPinned(as: pin, chain) {
            let task: String =
                "when the incident is closed, remove the pin \(pin) from \(plan.repository), so that its backups can be pruned"
            try builder.add(
                task: task, closedBy: ["backup", "unpin", pin, "--repository", plan.repository],
                onCluster: false)
            tasks.append(task)
        }
        return plan.returningDamage + account.tasks + tasks
    }

    private func isPinned(as name: String, _ chain: Chain) async throws -> Bool {
        do { return try await Pin.all(in: chain.store).contains { $0.name == name } } catch {
            try Task.checkCancellation()
            workspace.warn("the pins cannot be read, so \(name) stays on the worklist: \(error)")
            return true
        }
    }

    private func reviewTasks(_ account: Account, options: [String]) -> [String] {
        var tasks: [String] = []
        if plan.method == .restore, report.counts["review"] ?? 0 > 0 {
            tasks.append("send each organisation its file from \(directory[.review])")
        }
        if let orphans = report.counts["orphans"], orphans > Self.keptListedMax {
            tasks.append(
                "the revert left \(orphans) orphans, of which only \(Self.keptListedMax) are listed; find the others by their references"
            )
        }
        if account[.review] + account[.doubtful] + account[.unaccounted] > 0 {
            tasks += plan.expungeTasks(options: options)
        }
        return tasks
    }

    /// The exclusions that matched no write, and the excluded users of tokens who can still log in.
    @inline(never) private func exclusionTasks() async throws -> [String] {
        let unmatched: [String] = plan.exclusions.map { ArchivePlanner.warning(ofUnmatched: $0) }
            .filter { plan.warnings.contains($0) }
            .map { "\($0); if it was mistyped, its forgeries remain, so make another plan" }
        guard !plan.excludedSubjects.isEmpty else { return unmatched }
        guard let policy = try await readablePolicy() else {
            return unmatched + [
                "have an administrator check with `spinectl user list` that these are locked: \(plan.excludedSubjects.joined(separator: ", "))"
            ]
        }
        let locks: [String] = plan.lockTasks(locked: policy.lockedSubjects)
        for task in locks { workspace.warn(CSV.escaped(task)) }
        return unmatched + locks
    }

    /// nil if the caller may not read it.
    private func readablePolicy() async throws -> Policy? {
        try await target.ask { client -> Policy? in
            do {
                let response = try await client.readAccess(
                    MethodPath.Access.getPolicy, Spine_V1_AccessRequest(),
                    Spine_V1_AccessPolicy.self)
                return try Policy(decoding: Bytes(response.policy))
            } catch let error as SpineError where error.cause == .permissionDenied {
                return nil
            }
        }
    }

    /// A restore locks the backup's users and drops its approvers.
    private func accessTasks() async throws -> [String] {
        guard plan.restoresUsers else { return [] }
        guard let policy = try await readablePolicy() else {
            return [
                "have an administrator look for locked users with `spinectl user list`, since you may not read the users"
            ]
        }
        let locked: Int = policy.users.values.count(where: \.isLocked) - policy.lockedSubjects.count
        var tasks: [String] = []
        if !policy.lockedSubjects.isEmpty {
            tasks.append(
                "review \(policy.lockedSubjects.count.counting("lock")) on the users of tokens, and lift each with `spinectl user unlock` when its tokens are safe"
            )
        }
        if locked > 0 {
            tasks.append(
                "review \(locked.counting("locked user")), and unlock the honest ones with `spinectl user passwd`"
            )
        }
        if policy.twoPerson.approvers.isEmpty {
            tasks.append(
                "if the old cluster had approvers, enrol them again with `spinectl approval enrol`")
        }
        return tasks
    }

    /// A restore closes every block of NHS numbers, so PDS needs one that was assigned after it.
    private func numberBlockTasks() async throws -> [String] {
        var tasks: [String] = []
        let groups: [KeyspaceID] = report.resumedRevisions.keys.compactMap {
            KeyspaceID(nameOrShard: $0)
        }
        let existing: [KeyspaceID] = try await HoldsOperation().bases(of: connection, workspace)
        for home in SuspectSubscriptions.homes(among: groups) where existing.contains(home.whole) {
            let stored: [KeyValue] = try await connection.run(keyspace: home.name) {
                try await $0.get(.prefix(ReplayedRecords.blockPrefix)).keyValues
            }
            let blocks: [NumberBlock] = stored.compactMap {
                (try? JSONParser.parse($0.value)).flatMap(NumberBlock.init(stored:))
            }
            // A block that is assigned now has the mark of this restore, which is the revision at which it resumed.
            let resumed = Int64(clamping: report.resumedRevisions[home.name] ?? 0)
            guard !blocks.isEmpty,
                !blocks.contains(where: { !$0.isRetired && $0.restoreMark >= resumed })
            else { continue }
            tasks.append(
                "assign PDS in \(home.whole) a fresh block of NHS numbers with `spinectl pds block add`"
            )
        }
        return tasks
    }

    /// The cluster cannot show whether these are done.
    private func closingTasks(backupSigner: String) -> [String] {
        var tasks: [String] = []
        if plan.method == .revert {
            tasks.append("send each organisation its file from \(directory[.impact])")
        }
        if !backupSigner.isEmpty, !plan.signers.contains(backupSigner) {
            tasks.append("keep the new backups' signer offline: \(backupSigner)")
        }
        return tasks
    }
}
