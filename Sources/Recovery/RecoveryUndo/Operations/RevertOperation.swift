import BackupRepository
import NHSRecords
import OperatorTools
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore
import SpineClient

/// Undoes a period's writes in a running cluster, by writing new versions.
package struct RevertOperation {
    package struct Listed: Encodable, Sendable {
        package var keyspace: String
        package var key: String
        package var action: String
        /// Why a record is to be reviewed.
        package var reason: String?
    }

    package struct Orphan: Encodable, Sendable {
        package var keyspace: String
        package var key: String
        package var refersTo: String
    }

    package struct Result: Encodable, Sendable {
        package var dryRun: Bool
        package var plan: String
        package var restored: Int
        package var deleted: Int
        package var kept: Int
        package var unchanged: Int
        package var holds: Int
        package var records: [Listed]
        package var amended: Int
        package var receipts: Int
        package var orphaned: Int
        package var orphans: [Orphan]
        package var heldSubscriptions: [String]
        package var partialTransactions: Int
        package var directoryWarnings: [String]?
        /// The kept records whose unique values another resource has.
        package var duplicates: Int
        /// The records that are not written, and that a person must check.
        package var review: Int
        /// nil if the archive has every write of the period.
        package var lateWrites: LateWrites?
        /// Sentences on the first records that cannot be written; nil if there are none, or they were not looked for.
        package var obstacles: [String]?

        package var written: Int { restored + deleted + amended }
        /// The sentences for a recovery's plan and report.
        var notices: [String] {
            heldSubscriptions + (directoryWarnings ?? []) + [lateWrites?.finding].compactMap(\.self)
        }
    }

    package var period: ClosedRange<UTCTime>
    package var scope: RecordScope
    /// The users that `scope` selects; none for all.
    package var actors: [String] = []
    package var holding = HoldPolicy()
    /// False for a plan's exclusions, which have been looked up in the archive already.
    package var resolvesExclusions = true
    /// Only these writes of the period are undone; nil for all that `scope` selects.
    package var exclusions: Exclusions?
    /// Gets every record that is kept, amended or to be reviewed.
    package var reviewList: ReviewList?
    /// Gets the writes in a wrong merge. With it, even a dry run marks their patients.
    package var mergedList: ReviewList?
    /// Honest writes that the revert leaves, and that so need no hold.
    package var spared = Exclusions()
    package var isDryRun = false
    /// The hash that the plan must have, from a dry run.
    package var expectedHash: String?
    /// The cluster is not the backups' source, but was restored from them.
    package var isRestoredCluster = false
    /// The most records of each kind to list.
    package var limit = 0
    /// nil unless other steps of the command read the later transactions too.
    var reader: LaterReader?

    package init(undoing period: ClosedRange<UTCTime>, scope: RecordScope) {
        (self.period, self.scope) = (period, scope)
    }

    package func run(from backups: BackupReader, on connection: any ClusterAccess) async throws
        -> Result
    {
        let (identities, workspace) = (backups.identities, backups.workspace)
        // A restored cluster has no write that the archive lacks.
        let (chain, late) = try await LateWrites.awaitProof(
            through: isRestoredCluster ? nil : period.upperBound,
            reading: Chain.Period(from: period.lowerBound, to: nil), of: scope.keyspace,
            from: backups, on: connection)
        if let late { workspace.warn(late.description) }
        var resolved = self
        let reader: LaterReader = reader ?? LaterReader(backups)
        if resolvesExclusions {
            resolved.holding.exclusions = try await holding.exclusions.resolved(
                in: chain, reader: reader, workspace: workspace)
        }
        let (archive, source) = try await ArchiveWalk.open(
            covering: period, of: scope.keyspace, in: chain, identities, workspace)
        var result: Result = try await connection.run(keyspace: "default") { records in
            let cluster = try await cluster(records, source)
            let keyspaces = try await RevertedKeyspaces(
                undoing: period, selection: scope, plan: archive, source: source,
                client: records,
                isRestored: cluster != source.cluster?.rawValue, workspace: workspace)
            return try await connection.reverting.run(
                keyspaces: RevertPlan.keyspaces(of: source, in: scope)[...]
            ) { clients in
                let plan = try await RevertPlan(
                    undoing: period, of: source, selection: scope, excluding: exclusions,
                    cluster: cluster,
                    isRestored: isRestoredCluster, keyspaces: keyspaces, clients: clients,
                    workspace: workspace)
                return try await resolved.carryOut(
                    plan, in: Array(clients.keys), chain, backups, reader, connection)
            }
        }
        result.lateWrites = late
        return result
    }

    static func display(_ key: Bytes) -> String {
        printableText(key) ?? "0x" + Hex.encode(key)
    }

    private func cluster(_ client: SpineClient, _ source: ChainSource) async throws -> UInt64 {
        let statuses = await client.status().map(\.1)
        let id = try (statuses.first { (try? $0.get()) != nil } ?? statuses[0]).get().clusterID
        guard id == source.cluster?.rawValue || isRestoredCluster else {
            throw BackupProblem(
                .refused,
                "the backups are not of cluster \(String(id, radix: 16)); check --endpoints, or add --restored-cluster if it was restored from them"
            )
        }
        return id
    }

    private func carryOut(
        _ plan: RevertPlan, in keyspaces: [KeyspaceID], _ chain: Chain, _ backups: BackupReader,
        _ reader: LaterReader, _ connection: any ClusterAccess
    )
        async throws -> Result
    {
        let workspace = backups.workspace
        guard expectedHash ?? plan.hash == plan.hash else {
            throw BackupProblem(
                .refused,
                "the plan is no longer the one with that hash; nothing was done. Review it again with --dry-run"
            )
        }
        if plan.protections.count > 0, mergedList == nil {
            workspace.note(
                "the revert also puts back the protection that the selected writes took from patients or Binaries, in up to \(plan.protections.count.counting("record"))"
            )
        } else if plan.counts.isEmpty, plan.protections.count == 0 {
            workspace.warn(
                "no selected record was written in this period; check --from, --to, --prefix and --actor"
            )
        }
        // The dry run after a revert would announce the kept records as changes that it undoes.
        if mergedList == nil { try await plan.announce() }
        plan.harms.filter { resolvesExclusions || !$0.isReconciled }.map(\.warning).sorted()
            .forEach(workspace.warn)
        let partial = try plan.partialTransactions()
        if partial > 0 {
            workspace.warn(
                "the revert undoes only part of \(partial.counting("transaction")), whose other records are kept"
                    + (resolvesExclusions
                        ? " or outside --prefix; check those, or use --whole-transactions"
                        : " and listed for review")
            )
        }
        var listed: [RevertPlan.Action: [Listed]] = [:]
        var (hasSubscriptions, imports) = (false, [String]())
        func note(_ step: RevertPlan.Step) {
            let changes = step.action == .restore || step.action == .delete
            if step.action == .restore, step.keyspace.isFHIR,
                step.key.starts(with: "Subscription/".utf8)
            {
                hasSubscriptions = true
            }
            if changes, step.keyspace.isFHIR, step.key.starts(with: OrganisationList.headPrefix) {
                let list = Self.display(
                    Bytes(step.key.dropFirst(OrganisationList.headPrefix.count)))
                let text =
                    "the revert undoes an import of \(list), so new organisations may be refused and closed ones accepted; run `spinectl ods import` afterwards"
                imports.append(text)
                workspace.warn(text)
            }
            if step.needsNewPrescription {
                workspace.warn(
                    "\(Self.display(step.key)) was completed without an item that was wrongly cancelled; have it prescribed again"
                )
            }
            guard step.action != .none, isDryRun || !changes,
                listed[step.action]?.count ?? 0 < limit
            else { return }
            listed[step.action, default: []].append(
                Listed(
                    keyspace: step.keyspace.name, key: Self.display(step.key),
                    action: step.action.words, reason: step.action == .review ? step.note : nil)
            )
        }
        let repair = DocumentRepair(from: backups, on: connection)
        let mark: StandingMark? = try await isDryRun ? nil : repair.provide(for: plan, from: chain)
        defer { withExtendedLifetime(mark) {} }
        let subscriptions = try await holdSubscriptions(before: plan, connection, workspace)
        // The dry run after a revert has no use for the number of holds.
        let holds: Int =
            mergedList != nil
            ? 0
            : try await placeHolds(
                before: plan, in: keyspaces, chain, reader, connection, workspace)
        if !isDryRun || mergedList != nil {
            try await plan.merges.placeMarks(on: connection)
            if holding.placesHolds { try await plan.standing.placeMarks(on: connection) }
        }
        if isDryRun { try await plan.forEach(note) } else { try await plan.apply(note) }
        if let mergedList {
            try plan.merges.forEach {
                try mergedList.add($0.key, in: $0.group, reason: "it was written in a wrong merge")
            }
        }
        if let reviewList { try plan.forEachListed { try reviewList.add($1, in: $0, reason: $2) } }
        if hasSubscriptions {
            workspace.warn(
                "a restored Subscription is not sent the changes that it missed; tell its subscriber"
            )
        }
        var (orphans, orphaned) = ([Orphan](), 0)
        try await plan.forEachOrphan { keyspace, key, target in
            orphaned += 1
            guard orphans.count < limit else { return }
            orphans.append(
                Orphan(keyspace: keyspace, key: Self.display(key), refersTo: Self.display(target)))
        }
        func count(_ actions: RevertPlan.Action...) -> Int {
            actions.reduce(0) { $0 + plan.counts[$1, default: 0] }
        }
        var result = Result(
            dryRun: isDryRun, plan: plan.hash, restored: count(.restore), deleted: count(.delete),
            kept: count(
                .keepChangedLater, .keepLeased, .keepExpunged, .keepDuplicate, .keepTransaction),
            unchanged: count(.none), holds: holds,
            records: RevertPlan.Action.allCases.flatMap { listed[$0] ?? [] },
            amended: count(.switchOff, .uncancel, .restrict), receipts: plan.revertedReceipts,
            orphaned: orphaned, orphans: orphans, heldSubscriptions: subscriptions,
            partialTransactions: partial, directoryWarnings: imports.isEmpty ? nil : imports,
            duplicates: count(.keepDuplicate), review: count(.review))
        // Before a revert, its own writes may still free the values.
        if isDryRun ? mergedList != nil && result.written > 0 : result.duplicates > 0 {
            result.obstacles = try await plan.obstacles()
            for text in result.obstacles ?? [] where !isDryRun { workspace.warn(text) }
        }
        if count(.keepTransaction) > 0 {
            workspace.warn(
                "the revert leaves \(count(.keepTransaction).counting("record")), because others of the same transactions are kept or outside --prefix; `backup revert --allow-partial-transactions` undoes them too"
            )
        }
        return result
    }
}
