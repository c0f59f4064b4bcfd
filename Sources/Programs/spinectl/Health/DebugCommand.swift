import ArgumentParser
import Diagnosis
import OperatorTools
import Surveys

struct DebugCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "debug", abstract: "Collect diagnostics for a support request.",
        examples: ["spinectl debug bundle --output spine-debug.tar.gz"],
        subcommands: [DebugBundleCommand.self])
}

/// docs/operations/doctor.md. It makes the same requests as `doctor`.
struct DebugBundleCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bundle",
        abstract: "Write doctor's findings and every member's status and metrics to an archive.",
        discussion:
            "It holds no records, keys or secrets. The exit code is 0 once it is written, whatever the cluster's health.",
        examples: ["spinectl debug bundle --output spine-debug.tar.gz --log spined.log"]
    )

    @OptionGroup var connection: ConnectionOptions

    @Option(name: .shortAndLong, help: ArgumentHelp("A new .tar.gz file.", valueName: "file"))
    var output: String

    @Option(
        help: ArgumentHelp(
            "Add the last \(LogExcerpt.bytesMax >> 20) MiB of this log of spined. Repeatable.",
            valueName: "file"))
    var log: [String] = []

    func validate() throws {
        try connection.validateForSurvey()
        // Other verbs take a format here.
        guard OutputFormat(rawValue: output) == nil, output != "-" else {
            throw ValidationError("--output is the archive's file name, such as spine-debug.tar.gz")
        }
    }

    func run() async throws {
        try await reportingFailures {
            try PrivateFile.checkCreatable(output)
            let logs = try log.map { try LogExcerpt(reading: $0) }
            let bundle = try DebugBundle(
                try await connection.survey(), logs: logs, client: Spinectl.configuration.version)
            try PrivateFile.create(output, bundle.compressed)
            for log in logs where log.omitted > 0 {
                complain("warning: the first \(log.omitted) bytes of \(log.path) are left out")
            }
            for missing in bundle.missing {
                complain(escaped("warning: not fetched: \(missing.item): \(missing.reason)"))
            }
            print("wrote \(output); findings: \(bundle.report.findings.count)")
        }
    }
}
