import TextFiles
import ArgumentParser
import FHIRDatabase
import FHIRTools

/// Needs no cluster. Prints each issue, and exits with 1 if any is an error.
struct FHIRValidateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "validate", abstract: "Validate resources against R4 and profiles, offline.",
        examples: ["spinectl fhir validate --package ukcore.tgz patient.json"])

    @OptionGroup var output: OutputOptions
    @Option(help: "Canonical URL of a profile to check in addition to meta.profile. Repeatable.")
    var profile: [String] = []
    @Option(name: .customLong("package"), help: "A .tgz or directory of definitions. Repeatable.")
    var packages: [String] = []
    @OptionGroup var encoding: EncodingOption
    @Argument(help: "JSON, NDJSON or XML files, optionally gzipped; directories; - for stdin.")
    var paths: [String]

    private struct Summary: Encodable {
        var checked: Int
        var errors: Int
        var warnings: Int
        var skipped: Int
        var notices: [Notice]
    }

    func run() async throws {
        try await FHIRCommand.run {
            let report = FHIRReport { if output.output == .table { print($0) } }
            let checked = try FileValidator.run(
                paths, encoding: encoding.value, profiles: profile, packages: packages,
                base: Validation.validator
            ) {
                report.add($0)
            }
            let totals = report.totals
            try output.print(
                columns: ["CHECKED", "ERRORS", "WARNINGS", "SKIPPED"],
                rows: [[checked, totals.errors, totals.warnings, totals.skipped].map { "\($0)" }],
                json: Summary(
                    checked: checked, errors: totals.errors, warnings: totals.warnings,
                    skipped: totals.skipped, notices: totals.notices))
            if totals.errors > 0 { throw ExitCode(1) }
            if checked == 0 {
                throw refusal("the input has no resources")
            }
        }
    }
}
