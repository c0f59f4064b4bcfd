import ArgumentParser
import FHIRTools
import NHSRecords

struct ODSCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ods", abstract: "Load the directory of practices and pharmacies.",
        examples: ["spinectl ods status"], subcommands: [Import.self, Status.self])

    struct Import: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Import ODS's files of practices and pharmacies.",
            discussion:
                "Each file is applied whole or not at all. Run it again with each month's files.",
            examples: ["spinectl ods import epraccur.csv edispensary.csv"])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "CSV files in the layout of epraccur or edispensary; - is standard input.")
        var files: [String]
        @Flag(
            help:
                "Each file is the whole national list, so other codes are refused. This is assumed from \(OrganisationList.nationalRowsMin) rows."
        )
        var complete = false
        @Flag(help: "The files are extracts, however long.") var partial = false
        @Flag(help: "Also remove the organisations of its list that a file lacks.") var replace =
            false
        @Flag(help: "Print what would change, and write nothing.") var dryRun = false

        func validate() throws {
            guard !complete || !partial else {
                throw ValidationError("give --complete or --partial, not both")
            }
        }

        func run() async throws { try await FHIRCommand.run { try load() } }

        private func load() throws {
            let read = try files.map(DirectoryFile.init)
            // The first part of a divided list would have the others' codes refused, or be removed by them.
            guard Set(read.map(\.content.kind)).count == read.count || partial && !replace else {
                throw refusal(
                    "two files are of the same list; join them, or give --partial without --replace"
                )
            }
            let servers = try connection.servers()
            var results: [DirectoryListSummary] = []
            for file in read {
                do {
                    results.append(
                        try servers.load(
                            file, isComplete: complete || partial ? complete : nil,
                            replaces: replace, isDryRun: dryRun))
                } catch {
                    for done in read.prefix(dryRun ? 0 : results.count) {
                        complain("imported \(printable(done.path))")
                    }
                    throw error
                }
                for note in results.last?.notes ?? [] {
                    complain(printable("\(file.path): \(note)"))
                }
            }
            let names = ["added", "changed", "closed", "unchanged", "kept", "removed"]
            let rows: [[String]] = results.map { result in
                [result.list, result.state].map(printable)
                    + names.map { "\(result.counts?[$0] ?? 0)" }
            }
            try output.print(
                columns: ["LIST", "STATE"] + names.map { $0.uppercased() }, rows: rows,
                json: results)
            explain(results)
            if dryRun { complain("dry run: nothing was written") }
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show which lists are loaded.", examples: ["spinectl ods status"])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await FHIRCommand.run {
                let lists = try connection.servers().directoryLists()
                let rows: [[String]] = lists.map {
                    [$0.list, $0.state, "\($0.organisations)", $0.completed ?? "-"]
                }
                try output.print(
                    columns: ["LIST", "STATE", "ORGANISATIONS", "COMPLETED"],
                    rows: rows.map { $0.map(printable) }, json: lists)
                explain(lists)
            }
        }
    }

    private static func explain(_ lists: [DirectoryListSummary]) {
        let advice = [
            "partial":
                "a code that it lacks gets only a warning. Import the national file, or give --complete",
            "outdated": "a code that it lacks gets only a warning. Import a newer file",
            "damaged": "its codes are not checked. Import it again",
        ]
        for each in lists {
            if let text = advice[each.state] {
                complain("\(printable(each.list)) is \(each.state), so \(text)")
            }
        }
    }
}
