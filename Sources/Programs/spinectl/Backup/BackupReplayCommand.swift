import ArgumentParser
import BackupRepository
import Primitives
import RecordModel
import RecoveryUndo

struct BackupReplayCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replay",
        abstract: "Apply the honest writes that a restore or revert has undone.",
        discussion:
            "A transaction that builds on a version that was left out is set aside for review. Run the command again to resume it.",
        examples: [
            #"""
            spinectl backup replay --dry-run --exclude-actor intruder \
            --after 2026-03-01T09:30:00Z --out plan \
            --repository s3://backups/prod --identity identity.txt \
            --signer signer.txt
            """#
        ]
    )

    private static let listedAuthorsMax = 20

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var exclusions: ExclusionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "The time that was restored, or one just before a revert's --from.", valueName: "time"),
        transform: UTCTime.argument)
    var after: UTCTime

    @Option(
        help: ArgumentHelp(
            "The last moment whose writes are replayed. (default: the last archived write)",
            valueName: "time"),
        transform: UTCTime.argument)
    var until: UTCTime?

    @Flag(help: "Print the plan and its hash, and change nothing.")
    var dryRun = false

    @Option(
        help: ArgumentHelp("Apply the plan that has this hash from --dry-run.", valueName: "hash"))
    var plan: String?

    @Option(
        help: ArgumentHelp(
            "Write the transactions that need a review here, as JSON and CSV. With --dry-run, all those of the plan.",
            valueName: "dir"))
    var out: String?

    private var expectedHash: String? { plan?.lowercased().filter { !$0.isWhitespace } }

    func validate() throws {
        try exclusions.requireWhole()
        guard after <= until ?? after else { throw ValidationError("--until is before --after") }
        _ = try repository.connection.backedUpKeyspace()
        guard expectedHash.map({ Hex.decode($0)?.count == 32 }) ?? true else {
            throw ValidationError("--plan is 64 hexadecimal digits")
        }
        guard !dryRun else { return }
        guard plan != nil else {
            throw ValidationError(
                "a replay needs a reviewed plan: run it with --dry-run, and then with --plan HASH")
        }
        guard out != nil else {
            throw ValidationError("give --out DIR for the transactions that need a review")
        }
        try repository.connection.requireNamedCluster()
    }

    func run() async throws {
        try await reportingFailures {
            var replay = ReplayOperation(
                after: after, until: until, excluding: exclusions.exclusions)
            replay.keyspace = try repository.connection.backedUpKeyspace()
            (replay.isDryRun, replay.expectedHash, replay.reviewDirectory) = (
                dryRun, expectedHash, out
            )
            try print(
                try await replay.run(
                    from: try await trust.reader(at: repository.location), on: repository.connection
                ))
        }
    }

    private func print(_ summary: Replay.Summary) throws {
        let authors = summary.authors.prefix(dryRun ? Self.listedAuthorsMax : 0)
        let holds: String? =
            dryRun || summary.excluded == 0
            ? nil
            : "any holds and marks of the excluded writes stay; see `spinectl backup holds list`"
        let notes: [String?] = [
            dryRun && authors.count < summary.authors.count
                ? "and other authors; see -w json" : nil,
            "plan: \(summary.selected) of \(summary.transactions) transactions, \(summary.untrusted) of them untrusted",
            "left out: \(summary.excluded) excluded, \(summary.bookkeeping) bookkeeping, \(summary.leased) leased, \(summary.erased) expunged later",
            dryRun
                ? "to apply exactly this plan, replace --dry-run with --until \(summary.until) --plan \(summary.plan)\(out == nil ? " --out DIR" : "")"
                : "done: \(summary.replayed) replayed, \(summary.present - summary.redundant) never undone, \(summary.review) set aside",
            summary.redundant > 0
                ? "skipped: \(summary.redundant) whose results were already there" : nil,
            summary.review > 0 ? "review those in \(out ?? "")/all.csv" : nil,
            holds,
        ]
        try output.print(
            columns: authors.isEmpty ? [] : ["AUTHOR", "TRANSACTIONS"],
            rows: authors.map { [printable($0.actor), "\($0.transactions)"] }
                + notes.compactMap { $0.map { [$0] } },
            json: summary, inSnakeCase: true)
    }
}
