import ArgumentParser
import Diagnosis
import OperatorTools
import SpineClient
import Surveys
import WireProtocol

/// docs/operations/doctor.md. It only reads: status RPCs, `/metrics` and `/readyz` of every member.
struct DoctorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Check the cluster's health and suggest fixes.",
        discussion: """
            It needs no quorum, and takes at most three times --timeout plus two seconds. The exit code is 0 if all is \
            well, 1 if there is a finding, and 2 if there is none but a check could not be made.
            """,
        examples: ["spinectl doctor --endpoints n1:2379"])

    private static let names = Check.allCases.map(\.rawValue).joined(separator: ", ")

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp("Comma-separated checks to leave out: \(names).", valueName: "checks"))
    var skip: [String] = []

    private func skipped() throws -> Set<Check> {
        let checks = try skip.flatMap { $0.split(separator: ",") }.map { name in
            guard let check = Check(rawValue: String(name)) else {
                throw ValidationError(
                    "--skip: no check is named \(name); choose from \(Self.names)")
            }
            return check
        }
        return Set(checks)
    }

    func validate() throws {
        try connection.validateForSurvey()
        guard try skipped().count < Check.allCases.count else {
            throw ValidationError("--skip leaves nothing to check")
        }
    }

    /// Empty unless the caller may see them. They are no part of a survey, which goes into debug bundles.
    private func damagedResources() async -> [String] {
        let report: Spine_V1_DocumentReport? = try? await connection.run {
            try? await $0.askOfDocuments(
                MethodPath.Backup.getDocumentReport, Spine_V1_BackupRequest())
        }
        return report?.damaged.map { "\($0.base)/\($0.resource)" } ?? []
    }

    func run() async throws {
        try await reportingFailures {
            var facts = try await connection.survey().facts
            if facts.documents?.damaged ?? 0 > 0 {
                facts.documents?.resources = await damagedResources()
            }
            let report = Report(facts, skipping: try skipped())
            try output.print(columns: [], rows: report.lines.map { [escaped($0)] }, json: report)
            if !report.healthy { throw ExitCode(report.findings.isEmpty ? 2 : 1) }
        }
    }
}

extension ConnectionOptions {
    func validateForSurvey() throws {
        guard namedKeyspace == nil else {
            throw ValidationError("--keyspace does not apply: all keyspaces are checked")
        }
    }

    func survey() async throws -> Survey {
        let (endpoints, settings) = try resolve()
        return try await Survey.take(endpoints: endpoints, settings: settings)
    }
}
