import ArgumentParser
import BackupRepository
import NHSRecords
import Primitives
import RecordModel
import RecoveryTools
import SpineClient

struct BackupRevertCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revert",
        abstract: "Undo a period's writes in a live cluster, by writing new versions.",
        discussion:
            "Records that were changed again after the period, or by a user other than --actor, are kept and listed.",
        examples: [
            #"""
            spinectl backup revert --dry-run --actor intruder \
            --from 2026-03-01T09:30:00Z --to 2026-03-01T10:00:00Z \
            --repository s3://backups/prod --identity identity.txt \
            --signer signer.txt
            """#
        ]
    )

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var selection: SelectionOptions
    @OptionGroup var actors: ActorOptions
    @OptionGroup var holding: HoldOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp("The first moment whose writes are undone.", valueName: "time"),
        transform: UTCTime.argument)
    var from: UTCTime

    @Option(
        help: ArgumentHelp("The last moment whose writes are undone.", valueName: "time"),
        transform: UTCTime.argument)
    var to: UTCTime

    @Flag(help: "Print the plan and its hash, and change nothing.")
    var dryRun = false

    @Option(
        help: ArgumentHelp(
            "Apply the plan only if it has this hash from --dry-run.", valueName: "hash"))
    var plan: String?

    @Flag(help: "The cluster is not the backups' source, but was restored from them.")
    var restoredCluster = false

    @Flag(help: "Revert a record even if another of its transaction across groups is kept.")
    var allowPartialTransactions = false

    @Flag(help: "Keep all records of any transaction of which one must be kept.")
    var wholeTransactions = false

    @Option(help: "The most records of each kind to list.")
    var limit: UInt = 1_000

    private struct Listed: Encodable {
        var keyspace: String
        var key: String
        var action: String
    }

    private struct Orphan: Encodable {
        var keyspace: String
        var key: String
        var refersTo: String
    }

    private struct Result: Encodable {
        var dryRun: Bool
        var plan: String
        var restored: Int
        var deleted: Int
        var kept: Int
        var unchanged: Int
        var holds: Int
        var records: [Listed]
        var amended: Int
        var receipts: Int
        var orphaned: Int
        var orphans: [Orphan]
        var heldSubscriptions: [String]
        var partialTransactions: Int
        var directoryWarnings: [String]?
    }

    private var expectedHash: String? { plan?.lowercased().filter { !$0.isWhitespace } }

    func validate() throws {
        guard from <= to else { throw ValidationError("--from is after --to") }
        guard !wholeTransactions || !allowPartialTransactions else {
            throw ValidationError(
                "give --whole-transactions or --allow-partial-transactions, not both")
        }
        _ = try repository.connection.backedUpKeyspace()
        if !dryRun { try repository.connection.requireNamedCluster() }
        guard expectedHash.map({ Hex.decode($0)?.count == 32 }) ?? true else {
            throw ValidationError("--plan is 64 hexadecimal digits")
        }
    }

    func run() async throws {
        try await reportingFailures {
            var scope = try selection.selection(repository.connection)
            scope.actors = actors.filter
            scope.allowsPartialTransactions = allowPartialTransactions
            scope.requiresWholeTransactions = wholeTransactions
            let selected = scope
            let identities = try trust.identities()
            let chain = try await trust.chain(
                at: try await repository.location(), for: Chain.Period(from: from, to: nil)
            )
            .focused(on: selected.keyspace.map { [$0] })
            let archive = try await RestorePlan.avoidingDamage(in: chain) {
                try RestorePlan(covering: from...to, in: $0)
            }
            let source = try await ChainSource(
                archive, in: chain, identities: identities, workspace: trust.workspace)
            try await repository.connection.run(keyspace: "default") { records in
                let cluster = try await cluster(records, source)
                let keyspaces = try await RevertedKeyspaces(
                    undoing: from...to, selection: selected, plan: archive, source: source,
                    in: chain, identities: identities, client: records,
                    isRestored: cluster != source.cluster?.rawValue, workspace: trust.workspace)
                try await repository.connection.reverting.run(
                    keyspaces: RevertPlan.keyspaces(of: source, in: selected)[...]
                ) { clients in
                    try await carryOut(
                        try await RevertPlan(
                            undoing: from...to, of: source, selection: selected, cluster: cluster,
                            isRestored: restoredCluster, keyspaces: keyspaces, clients: clients,
                            workspace: trust.workspace),
                        holding: {
                            try await placeHolds(before: $0, in: Array(clients.keys), chain)
                        })
                }
            }
        }
    }

    private func cluster(_ client: SpineClient, _ source: ChainSource) async throws -> UInt64 {
        let statuses = await client.status().map(\.1)
        let id = try (statuses.first { (try? $0.get()) != nil } ?? statuses[0]).get().clusterID
        guard id == source.cluster?.rawValue || restoredCluster else {
            throw BackupProblem(
                .refused,
                "the backups are not of cluster \(hexadecimal(id)); check --endpoints, or add --restored-cluster if it was restored from them"
            )
        }
        return id
    }

    private func carryOut(_ plan: RevertPlan, holding hold: (RevertPlan) async throws -> Int)
        async throws
    {
        guard expectedHash ?? plan.hash == plan.hash else {
            throw BackupProblem(
                .refused,
                "the plan is no longer the one with that hash; nothing was done. Review it again with --dry-run"
            )
        }
        if plan.counts.isEmpty {
            trust.workspace.warn(
                "no selected record was written in this period; check --from, --to, --prefix and --actor"
            )
        }
        try await plan.announce()
        let partial = try plan.partialTransactions()
        if partial > 0 {
            trust.workspace.warn(
                "the revert undoes only part of \(partial.counting("transaction")), whose other records are kept or outside --prefix; check those, or use --whole-transactions"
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
                let list = display(Bytes(step.key.dropFirst(OrganisationList.headPrefix.count)))
                let text =
                    "the revert undoes an import of \(list), so new organisations may be refused and closed ones accepted; run `spinectl ods import` afterwards"
                imports.append(text)
                trust.workspace.warn(text)
            }
            if step.needsNewPrescription {
                trust.workspace.warn(
                    "\(display(step.key)) was completed without an item that was wrongly cancelled; have it prescribed again"
                )
            }
            guard step.action != .none, dryRun || !changes, listed[step.action]?.count ?? 0 < limit
            else { return }
            listed[step.action, default: []].append(
                Listed(
                    keyspace: step.keyspace.name, key: display(step.key), action: step.action.words)
            )
        }
        let subscriptions = try await holdSubscriptions(before: plan)
        let holds = try await hold(plan)
        if dryRun { try await plan.forEach(note) } else { try await plan.apply(note) }
        if hasSubscriptions {
            trust.workspace.warn(
                "a restored Subscription is not sent the changes that it missed; tell its subscriber"
            )
        }
        var (orphans, orphaned) = ([Orphan](), 0)
        try await plan.forEachOrphan { keyspace, key, target in
            orphaned += 1
            guard orphans.count < limit else { return }
            orphans.append(Orphan(keyspace: keyspace, key: display(key), refersTo: display(target)))
        }
        func count(_ actions: RevertPlan.Action...) -> Int {
            actions.reduce(0) { $0 + plan.counts[$1, default: 0] }
        }
        let result = Result(
            dryRun: dryRun, plan: plan.hash, restored: count(.restore), deleted: count(.delete),
            kept: count(
                .keepChangedLater, .keepLeased, .keepExpunged, .keepDuplicate, .keepTransaction),
            unchanged: count(.none), holds: holds,
            records: RevertPlan.Action.allCases.flatMap { listed[$0] ?? [] },
            amended: count(.switchOff, .uncancel, .restrict), receipts: plan.revertedReceipts,
            orphaned: orphaned, orphans: orphans, heldSubscriptions: subscriptions,
            partialTransactions: partial, directoryWarnings: imports.isEmpty ? nil : imports)
        if count(.keepTransaction) > 0 {
            trust.workspace.warn(
                "the revert leaves \(count(.keepTransaction).counting("record")), because others of the same transactions are kept or outside --prefix; `backup revert --allow-partial-transactions` undoes them too"
            )
        }
        let rows: [[String]] =
            result.records.map { [$0.action, $0.keyspace, $0.key] }
            + orphans.map { ["orphan of \($0.refersTo)", $0.keyspace, $0.key] }
        let writes: Int = dryRun ? result.restored + result.deleted : 0
        let omitted: Int = result.kept + result.amended + orphaned + writes - rows.count
        let notes: [String?] = [
            omitted > 0 ? "and \(omitted) more; raise --limit" : nil,
            HoldOptions.note(holds),
            "\(dryRun ? "plan" : "done"): \(result.restored) restored, \(result.deleted) deleted, \(result.kept) kept, \(result.unchanged) already as before"
                + (result.amended > 0 ? ", \(result.amended) amended" : ""),
            count(.keepDuplicate) > 0
                ? "other resources have the unique values of the duplicates; correct them, and run this command again"
                : nil,
            dryRun ? "to apply exactly this plan, replace --dry-run with --plan \(plan.hash)" : nil,
        ]
        try output.print(
            columns: rows.isEmpty ? [] : ["ACTION", "KEYSPACE", "KEY"],
            rows: rows
                + notes.compactMap { $0.map { [$0] } }, json: result, inSnakeCase: true)
    }
}

extension RevertPlan.Action {
    fileprivate var words: String {
        switch self {
        case .restore: "restore"
        case .delete: "delete"
        case .keepChangedLater: "keep: changed later"
        case .keepLeased: "keep: leased"
        case .keepExpunged: "keep: expunged"
        case .keepDuplicate: "keep: duplicate"
        case .keepTransaction: "keep: transaction"
        case .switchOff: "switch off"
        case .restrict: "restore restriction"
        case .uncancel: "remove cancellation"
        case .none: "none"
        }
    }
}
