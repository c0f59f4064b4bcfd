import ArgumentParser
import FHIRTools
import JSON

/// Runs `$sql-run`, and writes its rows.
struct FHIRViewCommand: AsyncParsableCommand {
    enum Format: String, CaseIterable, ExpressibleByArgument { case csv, ndjson, json }

    static let configuration = CommandConfiguration(
        commandName: "view", abstract: "Run a SQL on FHIR view, and write its rows as a table.",
        examples: [
            "spinectl fhir view prescriptions --file prescriptions.csv",
            "spinectl fhir view meds.json --format ndjson --since 2025-01-31T00:00:00Z",
        ])

    @OptionGroup var connection: FHIRConnectionOptions
    @OptionGroup var base: FHIRBaseOptions
    @Option(help: "The format of the rows.")
    var format = Format.csv
    @Flag(help: "Leave out the CSV line with the names of the columns.")
    var noHeader = false
    @Option(help: "Created or replaced once the table is complete. (default: standard output)")
    var file: String?
    @Option(help: "Only resources changed at or after this instant, such as 2025-01-31T00:00:00Z.")
    var since: String?
    @Flag(help: "With --since: add the column _removed, with the ids whose earlier rows are void.")
    var removals = false
    @Option(help: "Only the record of the Patient with this id. May be repeated.")
    var patient: [String] = []
    @Option(help: "Only the records of the members of the Group with this id.")
    var group: String?
    @Option(help: "At most this many rows.")
    var limit: Int?
    @Option(
        help:
            "The key of getPseudonym(), as 64 hexadecimal digits. A built-in view then has the column patient."
    )
    var pseudonymKeyFile: String?
    @Flag(help: "Print the view's ViewDefinition instead of running it.")
    var definition = false
    @Argument(
        help:
            "A ViewDefinition's file, Library/ID, or a built-in view: prescriptions or prescription_steps."
    )
    var view: String

    func validate() throws {
        if ([view, file, since, group] + patient).contains("") {
            throw ValidationError(
                "the view, --file, --since, --patient and --group must not be empty")
        }
        if limit ?? 0 < 0 { throw ValidationError("--limit must not be negative") }
        if noHeader, format != .csv { throw ValidationError("--no-header needs --format csv") }
        if definition, file != nil || view.hasPrefix("Library/") {
            throw ValidationError(
                "--definition prints a built-in view or a file to standard output")
        }
    }

    func run() async throws {
        try await FHIRCommand.run {
            if definition {
                let text = try ViewClient.definition(
                    of: view, withPseudonyms: pseudonymKeyFile != nil
                ).serialized(.pretty)
                return print(String(decoding: text, as: UTF8.self))
            }
            var options = ViewClient.Options()
            (options.format, options.hasHeader) = (format.rawValue, !noHeader)
            (options.since, options.listsRemovals, options.limit) = (since, removals, limit)
            (options.patients, options.group) = (patient, group)
            options.keyFile = pseudonymKeyFile
            let client = ViewClient(servers: try base.servers(connection)) {
                complain(printable($0))
            }
            do {
                try client.run(view, options, to: file)
            } catch let error as ToolError where error.isReaderGone {
                // As after `| head`: the remaining rows are not wanted.
            }
        }
    }
}
