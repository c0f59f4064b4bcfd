import ArgumentParser
import BackupRepository
import Primitives
import RecordModel
import RecoveryUndo
import RecoveryAnalysis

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
            var revert = RevertOperation(undoing: from...to, scope: scope)
            (revert.actors, revert.holding) = (actors.names, holding.policy)
            (revert.isDryRun, revert.expectedHash) = (dryRun, expectedHash)
            (revert.isRestoredCluster, revert.limit) = (restoredCluster, Int(clamping: limit))
            let result = try await revert.run(
                from: try await trust.reader(at: repository.location), on: repository.connection)
            try print(result)
            guard dryRun || result.lateWrites == nil else {
                throw BackupProblem(
                    .unreachable,
                    "the archived writes of the period are undone, but others may remain; see the warning"
                )
            }
        }
    }

    private func print(_ result: RevertOperation.Result) throws {
        let rows: [[String]] =
            result.records.map {
                [$0.action, $0.keyspace, $0.key] + ($0.reason.map { [escaped($0)] } ?? [])
            }
            + result.orphans.map { ["orphan of \($0.refersTo)", $0.keyspace, $0.key] }
        let writes: Int = dryRun ? result.restored + result.deleted : 0
        let omitted: Int =
            result.kept + result.review + result.amended + result.orphaned + writes - rows.count
        let notes: [String?] = [
            omitted > 0 ? "and \(omitted) more; raise --limit" : nil,
            HoldOptions.note(result.holds),
            "\(dryRun ? "plan" : "done"): \(result.restored) restored, \(result.deleted) deleted, \(result.kept) kept, \(result.unchanged) already as before"
                + (result.amended > 0 ? ", \(result.amended) amended" : ""),
            result.duplicates > 0
                ? "other resources have the unique values of the duplicates; correct them, and run this command again"
                : nil,
            dryRun
                ? "to apply exactly this plan, replace --dry-run with --plan \(result.plan)" : nil,
        ]
        try output.print(
            columns: rows.isEmpty ? [] : ["ACTION", "KEYSPACE", "KEY"],
            rows: rows
                + notes.compactMap { $0.map { [$0] } }, json: result, inSnakeCase: true)
    }
}
