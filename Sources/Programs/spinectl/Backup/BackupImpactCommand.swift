import ArgumentParser
import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryUndo

struct BackupImpactCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "impact",
        abstract: "List what a restore or revert would undo, by patient and organisation.",
        discussion:
            "Give the target of a restore, or the --from and --to of a revert. It changes nothing. For a revert, it fails unless the archive provably has every write of the period.",
        examples: [
            #"""
            spinectl backup impact --to-time 2026-03-01T09:30:00Z --out impact \
            --exclude-actor intruder --repository s3://backups/prod \
            --identity identity.txt --signer signer.txt
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var target: TargetOptions
    @OptionGroup var exclusions: ExclusionOptions
    @OptionGroup var selection: SelectionOptions
    @OptionGroup var actors: ActorOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp("The first moment whose writes a revert undoes.", valueName: "time"),
        transform: UTCTime.argument)
    var from: UTCTime?

    @Option(
        help: ArgumentHelp("The last moment whose writes a revert undoes.", valueName: "time"),
        transform: UTCTime.argument)
    var to: UTCTime?

    @Option(
        help: ArgumentHelp(
            "Also write all.csv, all.json and one CSV file for each organisation here.",
            valueName: "dir"))
    var out: String?

    @Flag(help: "Print every change as CSV for a spreadsheet.") var csv = false

    @Flag(help: "For a restore or revert with the same option.") var allowPartialTransactions =
        false

    @Flag(help: "For a revert with the same option.") var wholeTransactions = false

    @Option(help: "The most changes to print as a table or JSON. (default: 1000)")
    var limit: UInt?

    func validate() throws {
        try exclusions.requireWhole()
        _ = try repository.connection.backedUpKeyspace()
        guard (from == nil) == (to == nil), target.isGiven == (from == nil) else {
            throw ValidationError(
                "give either a restore's --to-time, --to-revision, --point or --latest, or a revert's --from and --to"
            )
        }
        if let from, let to, to < from { throw ValidationError("--from is after --to") }
        guard target.isGiven ? actors.names.isEmpty : exclusions.isEmpty else {
            throw ValidationError(
                "--actor is for a revert, and --exclude and --exclude-actor are for a restore")
        }
        guard !wholeTransactions || from != nil && !allowPartialTransactions else {
            throw ValidationError(
                "--whole-transactions is for a revert without --allow-partial-transactions")
        }
        guard !csv || output.output == .table && limit == nil else {
            throw ValidationError("--csv prints every change: omit --output and --limit")
        }
    }

    func run() async throws {
        try await reportingFailures {
            if let out { try ImpactReport.create(out) }
            let (report, late) = try await report()
            if let out { try report.write(into: out) }
            let limit = Int(clamping: limit ?? 1_000)
            if csv {
                try report.writeCSV { print($0, terminator: "") }
            } else if output.output == .json {
                try report.writeJSON(limit: limit) { print($0, terminator: "") }
            } else {
                try printTable(report, limit: limit)
            }
            if let late { throw BackupProblem(.unreachable, "the list is not final: \(late)") }
            if csv, let unproved = report.summary.unproved { complain(unproved) }
        }
    }

    private func report() async throws -> (ImpactReport, LateWrites?) {
        var scope = try selection.selection(repository.connection)
        scope.actors = actors.filter
        scope.allowsPartialTransactions = allowPartialTransactions
        scope.requiresWholeTransactions = wholeTransactions
        let backups = try await trust.reader(at: repository.location)
        let start = from ?? (target.point == nil ? target.toTime : nil)
        let asksCluster: Bool =
            try repository.repository == nil || repository.connection.hasCluster()
        let (chain, late) = try await LateWrites.awaitProof(
            through: to, reading: start.map { Chain.Period(from: $0, to: nil) },
            of: to == nil ? nil : scope.keyspace,
            from: backups, on: asksCluster ? repository.connection : nil)
        let reader = LaterReader(backups)
        let excluded = try await exclusions.exclusions.resolved(
            in: chain, reader: reader, workspace: backups.workspace)
        var undoing = ImpactOperation.Undoing.restore(
            target.target, point: target.point, excluding: excluded)
        if let from, let to { undoing = .revert(from...to, only: nil) }
        let report = try await ImpactOperation(undoing, scope: scope).run(
            in: chain, reader: reader, workspace: backups.workspace)
        return (report, late)
    }

    private func printTable(_ report: ImpactReport, limit: Int) throws {
        var rows: [[String]] = []
        try report.forEach { line in
            guard rows.count < limit else { return }
            let cells: [String] = [
                line.patient ?? "", "\(line.time)", report.named(line.organisations),
                line.actor ?? "", line.keyspace, line.key,
                line.description + (line.trusted ? "" : " [untrusted]"),
            ]
            rows.append(cells.map(escaped))
        }
        let (summary, totals) = (report.summary, try report.totals())
        let merged: Int = summary.kinds[ImpactReport.wrongMergeKind, default: 0]
        let omitted: Int = summary.changes + summary.kept + merged - rows.count
        let notes: [String?] = [
            omitted > 0
                ? "and \(omitted) more; raise --limit, or use --csv or --out"
                : nil,
            "\(summary.changes.counting("change")) would be undone, for \(totals.patients.counting("patient")) and \(totals.organisations.count.counting("organisation"))",
            summary.kept > 0
                ? "not undone, because their records are kept: \(summary.kept.counting("change"))"
                : nil,
            summary.excluded > 0
                ? "not listed: \(summary.excluded.counting("excluded transaction"))" : nil,
            totals.unassigned > 0
                ? "no organisation is known for \(totals.unassigned.counting("change")) to patients' records"
                : nil,
            summary.gaps.isEmpty ? nil : "the list is incomplete, because the archive has gaps",
            summary.unproved,
        ]
        try output.print(
            columns: rows.isEmpty
                ? [] : ["PATIENT", "TIME", "ORGANISATIONS", "ACTOR", "KEYSPACE", "KEY", "CHANGE"],
            rows: rows + notes.compactMap { $0.map { [$0] } }, json: summary)
    }
}
