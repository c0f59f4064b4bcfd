import ArgumentParser
import BackupRepository
import FHIRCore
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import RecoveryUndo

/// RPCs: `spine.v1.Reconcile/ListHolds` and `ClearHolds`.
struct BackupHoldsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holds",
        abstract: "List or clear the recovery holds and marks that a restore or revert placed.",
        examples: ["spinectl backup holds list"],
        subcommands: [List.self, Clear.self])

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "Count the holds by actor and reason, and list the first.",
            examples: ["spinectl backup holds list --actor intruder"])

        @OptionGroup var selection: Selection

        func run() async throws { try await selection.run(clearing: false) }
    }

    struct Clear: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "clear", abstract: "End holds and marks without replaying their writes.",
            discussion:
                "The records are then served as they were restored: a prescription can be dispensed again.",
            examples: ["spinectl backup holds clear --actor intruder --endpoints db:2379"])

        @OptionGroup var selection: Selection

        @Flag(help: "Clear every hold.")
        var all = false

        func validate() throws {
            guard all == (selection.actors.names.isEmpty && selection.record.isEmpty) else {
                throw ValidationError(
                    "choose the holds with --actor or --record, or else give --all")
            }
            try selection.connection.requireNamedCluster()
        }

        func run() async throws { try await selection.run(clearing: true) }
    }

    struct Selection: ParsableArguments {
        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @OptionGroup var actors: ActorOptions

        @Option(
            help: ArgumentHelp("Only the holds on this resource. Repeatable.", valueName: "Type/id")
        )
        var record: [String] = []

        @Flag(help: "Only the marks, which make responses say that a patient's record is doubtful.")
        var marks = false

        @Option(help: "The most holds to list. All are counted, or cleared.")
        var limit: UInt32 = 20

        func validate() throws {
            if let wrong = record.first(where: { ResourceKey(Bytes($0.utf8)) == nil }) {
                throw ValidationError(
                    "--record takes Type/id, such as Patient/9000000009, and not \(printable(wrong))"
                )
            }
            if let name = connection.namedKeyspace, KeyspaceID(name: name)?.isFHIR != true {
                throw ValidationError("--keyspace: only a whole FHIR base has holds")
            }
        }

        fileprivate func run(clearing: Bool) async throws {
            try await reportingFailures {
                var holds = HoldsOperation()
                holds.base = connection.namedKeyspace.flatMap { KeyspaceID(name: $0) }
                (holds.actors, holds.records) = (actors.names, record)
                (holds.limit, holds.clears) = (Int(limit), clearing)
                holds.onlyMarks = marks
                let survey = try await holds.run(on: connection, Workspace { complain($0) })
                try print(survey, clearing: clearing)
            }
        }

        private func print(_ survey: HoldSurvey, clearing: Bool) throws {
            let counts: [HoldSurvey.Count] = survey.counts + survey.markCounts
            var rows = counts.map {
                [$0.keyspace, printable($0.actor ?? "-"), $0.reason, "\($0.holds)"]
            }
            rows += (survey.holds + survey.marked).map {
                let written: String = $0.written.map { " (\(printable($0)))" } ?? ""
                return [
                    "\($0.keyspace) \($0.record): \($0.reasons.joined(separator: ", "))\(written) by \(printable($0.actor ?? "no user")) at \($0.time)"
                ]
            }
            let omitted: Int =
                survey.total - survey.holds.count + survey.marks - survey.marked.count
            if omitted > 0 {
                rows.append(["and \(omitted) more" + (clearing ? "" : "; raise --limit")])
            }
            let marked: String = survey.marks == 0 ? "" : " and \(survey.marks.counting("mark"))"
            rows.append([survey.total.counting("hold") + marked + (clearing ? " cleared" : "")])
            let heading: String = survey.marks == 0 ? "HOLDS" : "COUNT"
            try output.print(
                columns: counts.isEmpty ? [] : ["KEYSPACE", "ACTOR", "REASON", heading],
                rows: rows, json: survey, inSnakeCase: true)
        }
    }
}
