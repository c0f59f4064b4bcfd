import ArgumentParser
import RecoveryRepository
import RecoveryUndo
import RecoveryReconciliation

struct RecoverCheckCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Compare a recovered cluster with the archive again, and refresh its worklist.",
        discussion: """
            It writes worklist.csv, worklist.json, current.html and current.csv, and leaves the signed report alone. It \
            fails if a difference is unaccounted for. Only --accept and --revert change the cluster, and they succeed \
            if their own items are closed.
            """,
        examples: [
            "spinectl recover check incident --endpoints db:2379 --identity identity.txt",
            "spinectl recover check incident --accept 5d41402abc4b2a76 --endpoints db:2379",
        ])

    @OptionGroup var place: RecoveryDirectoryArgument
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "A file of age identities, from age-keygen. Repeatable.", valueName: "file"))
    var identity: [String] = []

    @Option(
        help: ArgumentHelp(
            "Close this item without a new comparison. Its record stays as it is, and loses its holds and marks. Repeatable.",
            valueName: "id"))
    var accept: [String] = []

    @Option(
        help: ArgumentHelp(
            "Close this item by writing the clean value of its unaccounted record. Repeatable.",
            valueName: "id"))
    var revert: [String] = []

    @Option(
        help: ArgumentHelp("Where temporary files go. (default: $TMPDIR or /tmp)", valueName: "dir")
    )
    var scratchDir: String?

    func validate() throws {
        try connection.validateForRecovery()
        guard accept.isEmpty || revert.isEmpty else {
            throw ValidationError("give only one of --accept and --revert")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let directory = place.directory
            let plan = try directory.plan()
            try await place.exclusively {
                let backups = try plan.backups(
                    identities: accept.isEmpty ? try TrustOptions.identities(in: identity) : [],
                    workspace: Workspace(scratch: scratchDir, say: complain))
                var recovery = RecoveryRun(
                    try directory.progress(of: plan) ?? RecoveryReport(plan), in: directory,
                    from: backups, on: connection, administrator: nil)
                recovery.options = connection.arguments(identities: identity)
                if !accept.isEmpty {
                    try await recovery.accept(accept)
                } else if !revert.isEmpty {
                    try await recovery.revert(items: revert)
                } else {
                    try await recovery.check()
                }
                let report: RecoveryReport = recovery.report
                try output.print(
                    columns: [],
                    rows: RecoverCommand.rows(report.facts(with: recovery.worklist, in: directory))
                        + [[report.verdict ?? ""]],
                    json: report)
                guard report.account?.isComplete == true || !(accept + revert).isEmpty else {
                    throw ExitCode(1)
                }
            }
        }
    }
}
