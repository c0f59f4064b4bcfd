import ArgumentParser
import FHIRTools

/// Runs `$export` and downloads its files. Exits with 1 if the server lists errors.
struct FHIRExportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Download a Bulk Data export as NDJSON files.",
        examples: ["spinectl fhir export out --type Patient --since 2025-01-31T00:00:00Z"])

    @OptionGroup var connection: FHIRConnectionOptions
    @OptionGroup var base: FHIRBaseOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Resource types, comma-separated or repeated. The default is all types.")
    var type: [String] = []
    @Option(help: "Only resources changed after this instant, such as 2025-01-31T00:00:00Z.")
    var since: String?
    @Flag(help: "Only patients and the resources in their records.")
    var patients = false
    @Option(help: "Only the members of the Group with this id, and their records.")
    var group: String?
    @Argument(help: "Created if missing. An unfinished export in it is resumed.")
    var directory: String

    private var types: [String] {
        type.flatMap { $0.split { $0 == "," || $0.isWhitespace } }.map(String.init)
    }

    func validate() throws {
        if patients, group != nil { throw ValidationError("give --patients or --group, not both") }
        if !type.isEmpty, types.isEmpty { throw ValidationError("--type names no resource type") }
        if directory.isEmpty || group == "" || since == "" {
            throw ValidationError("the directory, --group and --since must not be empty")
        }
    }

    func run() async throws {
        try await FHIRCommand.run {
            let report = FHIRReport()
            let exporter = Exporter(
                servers: try base.servers(connection), directory: directory,
                progress: { report.progress($0) }, warn: { complain(printable($0)) })
            let scope = group.map(Exporter.Scope.group) ?? (patients ? .patients : .system)
            let summary = try exporter.run(scope, types: types, since: since)
            try output.print(
                columns: ["FILE", "RESOURCES"],
                rows: (summary.files + summary.errors).map { [$0.path, "\($0.resources)"] }
                    + [["transaction time \(printable(summary.transactionTime))"]],
                json: summary, inSnakeCase: true)
            if let file = summary.errors.first(where: { $0.resources > 0 }) {
                complain("the server reported problems with the export; see \(file.path)")
                throw ExitCode(1)
            }
        }
    }
}
