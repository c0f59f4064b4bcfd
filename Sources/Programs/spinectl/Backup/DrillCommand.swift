import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import Primitives
import RecoveryDrill
import RecoveryRestore
import RecoveryUndo
import UnixSignals
import RecoveryRepository

/// docs/reference/recovery.md, "Drills".
struct DrillCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drill", abstract: "Rehearse a recovery and verify its report.",
        examples: [
            #"""
            spinectl backup drill run --repository s3://backups/prod \
            --identity identity.txt --signer signer.txt
            """#
        ],
        subcommands: [DrillRunCommand.self, DrillVerifyCommand.self])

    static func rows(_ report: DrillReport) -> [[String]] {
        report.checks.map { [$0.name, $0.status.rawValue, $0.detail] }
    }
}

struct DrillRunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract:
            "Restore a repository into a disposable node, check it and write a signed report.",
        discussion: """
            The node listens on loopback, behind a random password, until the drill ends. The target is --latest \
            unless another is given. The exit code is 1 if a check fails.
            """,
        examples: [
            #"""
            spinectl backup drill run --repository s3://backups/prod \
            --identity identity.txt --signer signer.txt --signing-key report-key.pem \
            --report-dir report
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var target: TargetOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "Where report.json and report.html go. (default: drill-TIME)", valueName: "dir"))
    var reportDir: String?

    @Option(
        help: ArgumentHelp(
            "The Ed25519 key in PEM that signs the report. (default: a one-time key)",
            valueName: "file"))
    var signingKey: String?

    @Option(
        help: ArgumentHelp(
            "Restore online, open these keyspaces first, and report the time to first service.",
            valueName: "name,…"))
    var first: String?

    @Option(help: "The target for the time until all keyspaces serve.")
    var rto = TimeSpan(duration: .seconds(4 * 3_600))

    @Option(help: "The target for the age of the restored state at the incident.")
    var rpo = TimeSpan(duration: .seconds(900))

    @Option(
        help: ArgumentHelp(
            "When the damage began. (default: now, against the end of the archive)",
            valueName: "time"), transform: UTCTime.argument)
    var incidentTime: UTCTime?

    @Option(
        help: ArgumentHelp(
            "The server program. (default: spined beside this program, or in PATH)",
            valueName: "path"))
    var spined: String?

    private var server: String {
        let own =
            (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "."
        let beside = URL(fileURLWithPath: own).deletingLastPathComponent().appendingPathComponent(
            "spined"
        ).path
        return spined ?? (FileManager.default.isExecutableFile(atPath: beside) ? beside : "spined")
    }

    mutating func validate() { repository.connection.ignoreKeyspace(for: "backup drill run") }

    func run() async throws {
        try await reportingFailures {
            var settings = Drill.Settings(identities: try trust.identities(), server: server)
            (settings.target, settings.base) = (
                target.isGiven ? target.target : .latest, target.point
            )
            settings.first = try first.map { try KeyspaceSelection(parsing: $0, of: "--first") }
            (settings.trust, settings.incident) = (try trust.trust(), incidentTime)
            (settings.rtoSeconds, settings.rpoSeconds) = (Double(rto.seconds), Double(rpo.seconds))
            let key =
                try signingKey.map {
                    try readFile($0, for: "--signing-key") { try SigningKey.parse(file: $0) }
                } ?? SigningKey.generate()
            let store = try await repository.location().open(reportingTo: trust.workspace.warn)
            let directory =
                reportDir ?? "drill-" + UTCTime.now.wholeSeconds.filter { $0 != "-" && $0 != ":" }
            let files = ["report.json", "report.html"].map {
                URL(fileURLWithPath: "\(directory)/\($0)")
            }
            guard !files.contains(where: { FileManager.default.fileExists(atPath: $0.path) }) else {
                throw BackupProblem(
                    .refused, "\(directory) holds a report already; choose another --report-dir")
            }
            try FileManager.default.createDirectory(
                atPath: directory, withIntermediateDirectories: true)

            // An interrupted drill must still stop its node and delete the restored records.
            let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup)
            let drill = Task { [settings, workspace = trust.workspace] in
                try await Drill(store, settings, workspace: workspace).run()
            }
            _ = TaskScope.spawn { for await _ in signals { drill.cancel() } }
            var report = try await drill.value

            let page = Bytes(DrillPage(report, signer: key.signer).html.utf8)
            report.pageSha256 = try DrillReport.sha256(ofPage: page)
            let document = try await SignedDocument(signing: report, with: key.signing)
            try Data(page).write(to: files[1], options: .atomic)
            try Data(document.bytes).write(to: files[0], options: .atomic)
            if signingKey == nil {
                trust.workspace.warn(
                    "the report is signed with a one-time key; note the signer, or give --signing-key"
                )
            }
            try output.print(
                columns: ["CHECK", "RESULT", "FINDING"],
                rows: DrillCommand.rows(report) + [
                    ["report \(directory)/report.json and report.html, signed by \(key.signer)"],
                    [report.passed ? "drill passed" : "DRILL FAILED"],
                ], json: report)
            if !report.passed { throw ExitCode(1) }
        }
    }
}

struct DrillVerifyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Verify the signature and the HTML page of a drill's or a recovery's report.",
        discussion:
            "The exit code says whether the report is authentic, not whether its drill passed.",
        examples: ["spinectl backup drill verify report --signer report-signer.pem"])

    @OptionGroup var signer: SignerOptions
    @OptionGroup var output: OutputOptions

    @Argument(help: "report.json, or its directory.")
    var report: String

    private struct Result: Encodable {
        var valid = true
        var signer: String
        var pageChecked: Bool
        var passed: Bool
    }

    private static func read(_ file: Bytes, named path: String) throws -> (
        (verdict: String, passed: Bool, pageSha256: String), Signer
    ) {
        let document = try SignedDocument(verifying: file, named: path)
        if document.format == "spine-recovery-report" {
            let recovery = try RecoveryReport(decoding: document.content, named: path)
            let verdict = "the recovery of \(recovery.started.wholeSeconds) finished"
            return ((verdict, true, recovery.pageSha256), document.signer)
        }
        let (drill, signer) = try DrillReport.read(file, named: path)
        let verdict =
            "the drill of \(drill.started.wholeSeconds) \(drill.passed ? "passed" : "FAILED")"
        return ((verdict, drill.passed, drill.pageSha256), signer)
    }

    func run() async throws {
        try await reportingFailures {
            let given = URL(
                fileURLWithPath: FileManager.default.fileExists(atPath: "\(report)/report.json")
                    ? "\(report)/report.json" : report)
            let stem = given.deletingPathExtension().path
            let path = given.pathExtension == "html" ? "\(stem).json" : given.path
            let (read, signedBy) = try readFile(path, for: "REPORT", limit: 16 << 20) {
                try Self.read($0, named: path)
            }
            let trusted = try signer.signers()
            guard trusted.isEmpty || trusted.contains(signedBy) else {
                throw BackupProblem(
                    .unknownSigner, object: path, "signed by \(signedBy), which is not a --signer")
            }
            if trusted.isEmpty {
                complain(
                    "warning: the origin is unproved: without --signer, anybody could have signed this report"
                )
            }
            let hasPage = FileManager.default.fileExists(atPath: "\(stem).html")
            guard
                try !hasPage
                    || readFile(
                        "\(stem).html", for: "REPORT", limit: 16 << 20,
                        { try DrillReport.sha256(ofPage: $0) }) == read.pageSha256
            else {
                throw BackupProblem(
                    .altered, object: "\(stem).html",
                    "altered: it is not the page that the report names")
            }
            try output.print(
                columns: [],
                rows: [
                    [
                        read.verdict
                    ],
                    [
                        "signed by \(signedBy); "
                            + (hasPage ? "the page matches" : "there is no page beside it")
                    ], ["valid"],
                ], json: Result(signer: "\(signedBy)", pageChecked: hasPage, passed: read.passed),
                inSnakeCase: true)
        }
    }
}
