import TextFiles
import ArgumentParser
import FHIRTools

/// Sends transactions to the FHIR port. Prints each rejection, and then exits with 1.
struct FHIRImportCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Import resources, bundles and NDJSON files.",
        discussion: "Repeating an import creates no duplicates.\n\n\(FHIRCommand.choosingAWayIn)",
        examples: [
            "spinectl fhir import patients.ndjson --endpoints db:2379",
            "spinectl fhir import patients.ndjson --url https://spine.example/fhir",
        ])

    @OptionGroup var connection: FHIRConnectionOptions
    @OptionGroup var base: FHIRBaseOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Requests in flight, 1 to 64.")
    var concurrency = 4
    @Option(help: "Resources per request, 1 to 1000. A transaction bundle is never split.")
    var batchSize = 200
    @Option(
        help: ArgumentHelp(
            "Accept replaced-by links between Patients who do not look like one person. The reason is audited.",
            valueName: "reason"))
    var mergeOverride: String?
    @OptionGroup var encoding: EncodingOption
    @Argument(help: "JSON, NDJSON or XML files, optionally gzipped; directories; - for stdin.")
    var paths: [String]

    private struct Summary: Encodable {
        var imported: Int
        var rejected: Int
        var skipped: Int
        var complete: Bool
        var notices: [Notice]
    }

    func validate() throws {
        guard 1...64 ~= concurrency else { throw ValidationError("--concurrency is 1 to 64") }
        guard 1...1000 ~= batchSize else { throw ValidationError("--batch-size is 1 to 1000") }
    }

    func run() async throws {
        try await FHIRCommand.run {
            let report = FHIRReport()
            let importer = Importer(
                servers: try base.servers(connection), concurrency: concurrency,
                groupSize: batchSize, mergeOverride: mergeOverride,
                notify: { report.add($0) }, progress: { report.progress("\($0) imported") })
            var failure: (any Error)?
            do { try importer.run(paths, encoding: encoding.value) } catch { failure = error }
            let totals = report.totals
            try output.print(
                columns: ["IMPORTED", "REJECTED", "SKIPPED"],
                rows: [["\(importer.imported)", "\(totals.errors)", "\(totals.skipped)"]],
                json: Summary(
                    imported: importer.imported, rejected: totals.errors, skipped: totals.skipped,
                    complete: failure == nil, notices: totals.notices))
            if let failure { throw failure }
            if totals.errors > 0 { throw ExitCode(1) }
            if importer.imported == 0 {
                throw refusal("the input has no resources")
            }
        }
    }
}
