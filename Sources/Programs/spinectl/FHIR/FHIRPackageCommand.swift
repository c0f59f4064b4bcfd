import ArgumentParser
import FHIRTools

struct FHIRPackageCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "package", abstract: "Manage FHIR packages.",
        examples: ["spinectl fhir package install ukcore.tgz"],
        subcommands: [FHIRPackageInstallCommand.self])
}

/// Prints each rejected definition, and then exits with 1.
struct FHIRPackageInstallCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "install",
        abstract: "Install a package's profiles, terminology and search parameters.",
        examples: ["spinectl fhir package install ukcore.tgz"])

    @OptionGroup var connection: FHIRConnectionOptions
    @OptionGroup var base: FHIRBaseOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "A FHIR package (.tgz), or a directory of definitions.")
    var path: String

    private struct Summary: Encodable {
        var created: Int
        var updated: Int
        var unchanged: Int
        var rejected: Int
        var skipped: Int
        var dependencies: [String]
        var notices: [Notice]
    }

    func run() async throws {
        try await FHIRCommand.run {
            let report = FHIRReport()
            let installer = PackageInstaller(servers: try base.servers(connection)) {
                report.add($0)
            }
            let done = try installer.install(path) { report.progress($0) }
            let totals = report.totals
            let counts = [
                done.created, done.updated, done.unchanged, totals.errors, totals.skipped,
            ]
            let notes = done.dependencies.map {
                ["depends on \(printable($0)), which this command does not install"]
            }
            try output.print(
                columns: ["CREATED", "UPDATED", "UNCHANGED", "REJECTED", "SKIPPED"],
                rows: [counts.map { "\($0)" }] + notes,
                json: Summary(
                    created: done.created, updated: done.updated, unchanged: done.unchanged,
                    rejected: totals.errors, skipped: totals.skipped,
                    dependencies: done.dependencies, notices: totals.notices))
            if totals.errors > 0 { throw ExitCode(1) }
        }
    }
}
