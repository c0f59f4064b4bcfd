import TextFiles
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
                "Nothing is written if one of the files is refused. Run it again with each month's files.",
            examples: ["spinectl ods import epraccur.csv edispensary.csv"])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions
        @OptionGroup var encoding: EncodingOption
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
        @Flag(
            help:
                "Import a file that seems older than the stored list, even if it reopens closed organisations."
        )
        var allowOlder = false
        @Flag(help: "Print what would change, and write nothing.") var dryRun = false

        func validate() throws {
            guard !complete || !partial else {
                throw ValidationError("give --complete or --partial, not both")
            }
        }

        func run() async throws { try await FHIRCommand.run { try load() } }

        private func load() throws {
            let read = try files.map { try DirectoryFile(path: $0, encoding: encoding.value) }
            // The first part of a divided list would have the others' codes refused, or be removed by them.
            guard Set(read.map(\.content.kind)).count == read.count || partial && !replace else {
                throw refusal(
                    "two files are of the same list; join them, or give --partial without --replace"
                )
            }
            if !allowOlder { try DirectoryFile.requireOrder(of: read) }
            let servers = try connection.servers()
            func send(_ file: DirectoryFile, isDryRun: Bool) throws -> DirectoryListSummary {
                try servers.load(
                    file, isComplete: complete || partial ? complete : nil, replaces: replace,
                    allowsOlder: allowOlder, isDryRun: isDryRun)
            }
            // Each file is its own transaction, so the server checks the later ones before the first is written.
            for file in read.dropFirst() where !dryRun { _ = try send(file, isDryRun: true) }
            var results: [DirectoryListSummary] = []
            for file in read {
                do {
                    results.append(try send(file, isDryRun: dryRun))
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
            let names = ["added", "changed", "closed", "unchanged", "kept", "removed", "reopened"]
            let rows: [[String]] = results.map { result in
                [result.list, result.state].map(printable)
                    + names.map { name in result.counts?[name].map { "\($0)" } ?? "-" }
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
                    [
                        $0.list, $0.state, "\($0.organisations)", $0.completed ?? "-",
                        $0.dated ?? "-",
                    ]
                }
                try output.print(
                    columns: ["LIST", "STATE", "ORGANISATIONS", "COMPLETED", "DATED"],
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
                let age: String = each.dated.map { " (its content dates from \($0))" } ?? ""
                complain(printable("\(each.list) is \(each.state)\(age), so \(text)"))
            }
        }
    }
}
