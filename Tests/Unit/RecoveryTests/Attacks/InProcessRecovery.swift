import BackupRepository
import FHIRDatabase
import FHIRSearch
import Foundation
import Primitives
import RecordModel

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryRestore
@testable import RecoveryUndo

/// A fault of a revert or replay. The reconciliation gets the correct plan.
enum PlannerBug: CaseIterable {
    case replayDropsTransaction
    case setAsideWriteIsNotListed
    case revertStartsLate
    case revertSkipsPartition
    case writeInWrongMergeIsMissed
    case secondActorIsIgnored
    case correctionIsDropped
}

/// Takes the steps of `RecoveryRun` that read or change records, with a `MemoryCluster` in place of the connections.
final class InProcessRecovery {
    typealias Name = AttackModel.Name

    let plan: RecoveryPlan
    let preview: ElementPreview?
    /// The records whose selected elements have been written.
    private(set) var corrected: Int = 0
    /// After `run`, the recovered one.
    private(set) var cluster: MemoryCluster
    /// The records that the revert or the replay has listed, with the reasons.
    private(set) var listed: [Name: String] = [:]
    private let backups: MemoryBackups
    private var chain: Chain
    private var end: UTCTime?
    private let workspace: Workspace

    init(
        _ method: RecoveryPlan.Method, excluding exclusions: Exclusions, forecasts: Bool,
        of cluster: MemoryCluster, from backups: MemoryBackups, workspace: Workspace
    ) async throws {
        (self.cluster, self.backups, self.workspace) = (cluster, backups, workspace)
        let chain: Chain = try await backups.currentChain()
        let planner = ArchivePlanner(
            chain, identities: backups.identities, excluding: exclusions, workspace: workspace)
        var plan: RecoveryPlan = try await planner.plan(method, cluster: "1", repository: "backups")
        preview = try await planner.preview(&plan, describingIn: nil)
        if forecasts { try await planner.forecast(&plan, on: cluster.reconciled) }
        try plan.requireRunnable()
        (self.plan, self.chain) = (plan, chain)
    }

    func run(with bug: PlannerBug?) async throws {
        var executed: RecoveryPlan = plan
        if bug == .secondActorIsIgnored {
            executed.exclusions.removeAll { $0.actor != plan.exclusions[0].actor }
        }
        defer { end = cluster.now }
        if plan.method == .restore {
            try await restore(executed, bug)
        } else {
            chain = try await backups.currentChain()
            if plan.steps.contains(.revert) { try await revert(executed.revert, bug) }
        }
        if bug != .correctionIsDropped { corrected = try await correct()?.corrected ?? 0 }
        if plan.method == .revert { chain = try await backups.currentChain() }
    }

    /// nil if the plan selects no element.
    func correct() async throws -> ElementUndo.Result? {
        guard plan.steps.contains(.correct) else { return nil }
        let later = try await LaterReader(identities: backups.identities, workspace: workspace)
            .transactions(after: plan.clean, in: chain)
        let done: ElementUndo.Result = try await ElementUndo(
            plan, among: later, workspace: workspace
        )
        .apply(
            reading: cluster.reconciled,
            clients: try cluster.clients(
                of: cluster.state.shards.keys + [cluster.base], dropping: [],
                mark: plan.method == .revert ? .revert : .direct))
        try done.listed.forEach { listed[Name($1, in: $0)] = listed[Name($1, in: $0)] ?? $2 }
        try await done.marks.forEachBatch(in: cluster.base) {
            try await cluster.database.placeHolds($0)
        }
        return done
    }

    private func revert(_ operation: RevertOperation, _ bug: PlannerBug?) async throws {
        let start: UTCTime = operation.period.lowerBound.adding(
            microseconds: bug == .revertStartsLate ? 1 : 0)
        let period: ClosedRange<UTCTime> = start...operation.period.upperBound
        let (_, source) = try await ArchiveWalk.open(
            covering: period, in: chain, backups.identities, workspace)
        var dropped: Set<Bytes> = []
        if bug == .revertSkipsPartition {
            dropped = Set(
                try cluster.records().filter { $0.group == cluster.base.shard(2) }.map(\.record.key)
            )
        }
        let revert = try await RevertPlan(
            undoing: period, of: source, selection: operation.scope,
            excluding: operation.exclusions, cluster: 1, isRestored: false, keyspaces: nil,
            clients: try cluster.clients(
                of: RevertPlan.keyspaces(of: source, in: operation.scope), dropping: dropped),
            workspace: workspace)
        let missesMerges: Bool = bug == .writeInWrongMergeIsMissed
        if !missesMerges { try await placeMarks(of: revert.merges) }
        try await revert.apply { _ in }
        try revert.forEachListed { group, key, reason in
            if missesMerges, reason.contains("joined by a merge") { return }
            listed[Name(key, in: group)] = reason
        }
    }

    private func restore(_ plan: RecoveryPlan, _ bug: PlannerBug?) async throws {
        let (identities, exclusions) = (backups.identities, Exclusions(plan.exclusions))
        let point = try await RestorePlan(.time(plan.clean), in: chain, identities: identities)
        let later = try await LaterReader(identities: identities, workspace: workspace)
            .transactions(after: point, in: chain)
        let holds = try await LaterHolds(
            later, excluding: plan.unheld, until: plan.until, workspace: workspace)
        var source: any RestoreSource = try await ChainSource(
            point, in: chain, identities: identities, workspace: workspace)
        if !holds.isEmpty {
            source = try await SourceWithHolds(
                source, at: point.time, holding: holds, workspace: workspace)
        }
        cluster = try await MemoryCluster(restoring: source, after: cluster)

        let replay = try await Replay(
            later, until: plan.until, excluding: exclusions, workspace: workspace)
        guard bug != nil || replay.summary.plan == plan.replayPlan else {
            throw ModelFailure(description: "the replay does not have the plan's hash")
        }
        var dropped: Set<Bytes> = []
        if bug == .replayDropsTransaction {
            try await later.forEach {
                if !exclusions.excludes($0) { dropped = [$0.changes[0].after.key] }
            }
        }
        try await placeMarks(of: replay.merges)
        try await replay.apply(
            clients: try cluster.clients(of: replay.keyspaces, dropping: dropped),
            review: ImpactReport(workspace: workspace, keepsLines: false))
        guard bug != .setAsideWriteIsNotListed else { return }
        try replay.forEachSetAside { listed[Name($1, in: $0)] = $2 }
    }

    private func placeMarks(of merges: RecoveryAnalysis.MergeReview) async throws {
        var marks: [Bytes: RecoveryHold] = [:]
        try merges.forEach { write in for mark in write.marks { marks[mark.key] = mark } }
        try await cluster.database.placeHolds(Array(marks.values))
    }

    /// - Returns: also the kind and the note of each record in the list of differences.
    func reconcile() async throws -> (Account, [Name: (kind: String, note: String)]) {
        try await withDirectory { directory in
            let (list, csv) = (ReviewList(scratch: directory), "\(directory)/differences.csv")
            for (name, reason) in listed { try list.add(name.bytes, in: name.id, reason: reason) }
            try list.write(to: "\(directory)/list")
            var reconciliation = Reconciliation(
                plan, in: chain, identities: backups.identities, workspace: workspace)
            reconciliation.scope.recovered = end
            let account: Account = try await reconciliation.check(
                cluster.reconciled, reviews: ["\(directory)/list"], csv: csv)
            var differences: [Name: (kind: String, note: String)] = [:]
            let text = try String(contentsOfFile: csv, encoding: .utf8)
            for line in text.split(whereSeparator: \.isNewline).dropFirst() {
                let fields: [String] = line.split(separator: "\"", omittingEmptySubsequences: false)
                    .map(String.init)
                guard !fields[5].isEmpty else { continue }
                differences[Name(keyspace: fields[3], key: fields[5])] = (fields[1], fields[11])
            }
            return (account, differences)
        }
    }
}
