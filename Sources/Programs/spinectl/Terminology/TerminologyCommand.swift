import ArgumentParser
import FHIRTerminology
import Primitives
import TerminologyImport
import Threading

struct TerminologyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "terminology", abstract: "Load and switch releases of SNOMED CT and dm+d.",
        examples: ["spinectl terminology list"], subcommands: [Import.self, List.self, Switch.self])

    struct Options: ParsableArguments {
        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        private struct Row: Encodable {
            var id: String
            var state: String
            var snomed: String?
            var dmd: String?
            var bytes: Int
            var openOn: [String]
        }

        mutating func validate() throws { connection.ignoreKeyspace(for: "terminology") }

        func list(_ stored: StoredReleases) async throws {
            let catalogue: ReleaseCatalogue = stored.catalogue
            let reports: [StoredReleases.Report] =
                catalogue.releases.isEmpty ? [] : try await stored.reports()
            for report in reports {
                for problem in report.problems { complain("\(report.name): \(printable(problem))") }
            }
            if catalogue.releases.isEmpty { complain("no release has been imported") }
            let rows: [Row] = catalogue.releases.map { entry in
                Row(
                    id: entry.id,
                    state: entry.id == catalogue.current
                        ? "current" : entry.id == catalogue.previous ? "previous" : "stored",
                    snomed: entry.snomed, dmd: entry.dmd, bytes: entry.bytes,
                    openOn: reports.filter { $0.open.contains(entry.id) }.map(\.name))
            }
            try output.print(
                columns: ["release", "state", "snomed ct", "dm+d", "open on"],
                rows: rows.map {
                    [
                        $0.id, $0.state, printable($0.snomed ?? "-"), printable($0.dmd ?? "-"),
                        $0.openOn.joined(separator: ","),
                    ]
                }, json: rows, inSnakeCase: true)
        }
    }

    struct Import: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Build a release from downloaded files, and switch to it.",
            discussion:
                "A release replaces the one in use whole, so give all packages each time. It is not switched to if it lacks SNOMED CT or dm+d that is in use, has an earlier version, or has far fewer rows.",
            examples: ["spinectl terminology import uk_sct2mo_41.0.0.zip nhsbsa_dmd_1.0.0.zip"])

        @OptionGroup var options: Options
        @Flag(help: "Store the release, and keep the one in use.") var noSwitch: Bool = false
        @Argument(help: "RF2 snapshots and dm+d's XML, as zip files or directories.") var paths:
            [String]

        func run() async throws {
            // A wrong address or password is reported before the long work.
            try await StoredReleases.open(options.connection) { _ in }
            let built: (bytes: Bytes, notes: [String])
            do {
                built = try await offload { [paths] in
                    var shown: Int = 0
                    return try TerminologyImport.build(paths: paths) {
                        guard case .reading(_, let read, let all) = $0 else {
                            return complain("building the release")
                        }
                        let tenths: Int = 10 * read / max(all, 1)
                        if tenths > exchange(&shown, with: tenths), all > 1 << 24 {
                            complain("reading the files: \(10 * tenths)%")
                        }
                    }
                }
            } catch { throw refusal("\(printable("\(error)")); nothing was stored") }
            for note in built.notes { complain(printable(note)) }
            try await StoredReleases.open(options.connection, creates: true) { stored in
                var shown: Int = 0
                let entry: ReleaseCatalogue.Entry = try await stored.add(built.bytes) { percent in
                    if percent / 25 > exchange(&shown, with: percent / 25),
                        built.bytes.count > 1 << 24
                    {
                        complain("storing the release: \(percent)%")
                    }
                }
                let losses: [String] =
                    stored.catalogue[stored.catalogue.current].map(entry.losses) ?? []
                guard noSwitch || losses.isEmpty else {
                    throw refusal(
                        "release \(entry.id) is stored but not in use, because \(losses.joined(separator: ", and ")). "
                            + "If that is intended, run `spinectl terminology switch \(entry.id)`")
                }
                if !noSwitch { try await stored.use(entry.id) }
                try await options.list(stored)
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "Show the stored releases, and the members that have them open.",
            examples: ["spinectl terminology list"])

        @OptionGroup var options: Options

        func run() async throws {
            try await StoredReleases.open(options.connection) { try await options.list($0) }
        }
    }

    struct Switch: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "switch", abstract: "Make all members use another stored release.",
            examples: [
                "spinectl terminology switch previous", "spinectl terminology switch 3f9c2a71b0de",
            ])

        @OptionGroup var options: Options
        @Argument(help: "A release's ID, or `previous`.") var release: String

        func run() async throws {
            try await StoredReleases.open(options.connection) { stored in
                guard
                    let entry = stored.catalogue[
                        release == "previous" ? stored.catalogue.previous : release]
                else {
                    throw refusal(
                        "there is no release '\(printable(release))'; see `spinectl terminology list`"
                    )
                }
                try await stored.use(entry.id)
                try await options.list(stored)
            }
        }
    }
}
