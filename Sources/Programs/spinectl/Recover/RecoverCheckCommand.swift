import ArgumentParser
import RecoveryRepository
import RecoveryUndo
import RecoveryReconciliation

struct RecoverCheckCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Compare a recovered cluster with the archive again, and list what remains.",
        discussion:
            "It writes current.html and current.csv, and leaves the cluster and the signed report alone. It fails if a difference is unaccounted for.",
        examples: ["spinectl recover check incident --endpoints db:2379 --identity identity.txt"])

    @OptionGroup var place: RecoveryDirectoryArgument
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "A file of age identities, from age-keygen. Repeatable.", valueName: "file"))
    var identity: [String] = []

    @Option(
        help: ArgumentHelp("Where temporary files go. (default: $TMPDIR or /tmp)", valueName: "dir")
    )
    var scratchDir: String?

    func validate() throws { try connection.validateForRecovery() }

    func run() async throws {
        try await reportingFailures {
            let directory = place.directory
            let plan = try directory.plan()
            try await place.exclusively {
                let backups = try plan.backups(
                    identities: try TrustOptions.identities(in: identity),
                    workspace: Workspace(scratch: scratchDir, say: complain))
                var recovery = RecoveryRun(
                    try directory.progress(of: plan) ?? RecoveryReport(plan), in: directory,
                    from: backups, on: connection, administrator: nil)
                recovery.options = connection.arguments(identities: identity)
                try await recovery.check()
                let report: RecoveryReport = recovery.report
                try output.print(
                    columns: [],
                    rows: RecoverCommand.rows(report.facts + [("Page", [directory[.currentPage]])])
                        + [[report.verdict ?? ""]],
                    json: report)
                guard report.account?.isComplete == true else { throw ExitCode(1) }
            }
        }
    }
}
