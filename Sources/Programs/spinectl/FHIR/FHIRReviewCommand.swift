import ArgumentParser
import FHIRTools

/// Runs `Patient/$merge-review` and `$merge-reviewed`.
struct FHIRReviewCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "review",
        abstract: "Review the records that were written during a merge that has been undone.",
        examples: ["spinectl fhir review list"], subcommands: [List.self, Clear.self])

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the records that await a review.",
            discussion:
                "A record is listed under each patient of its merge. The exit code is 2 while the server has not finished a list.",
            examples: ["spinectl fhir review list --patient 9000000009"])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var base: FHIRBaseOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "A Patient's id or NHS number. (default: all patients)")
        var patient: String?

        func validate() throws {
            if patient == "" { throw ValidationError("--patient must not be empty") }
        }

        func run() async throws { try await FHIRCommand.run { try list() } }

        private func list() throws {
            let list = try base.servers(connection).mergeReviews(of: patient)
            var rows: [[String]] = list.records.map {
                [$0.patient, $0.record, $0.merged ?? "-", $0.separated ?? "-"]
            }
            rows += list.pending.map { ["INCOMPLETE: records of \($0) may be missing"] }
            try output.print(
                columns: ["PATIENT", "RECORD", "MERGED", "SEPARATED"],
                rows: rows.map { $0.map { printable($0) } }, json: list)
            if !list.pending.isEmpty { throw ExitCode(2) }
        }
    }

    struct Clear: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "clear", abstract: "Record that records have been reviewed.",
            discussion:
                "It ends their marks for both patients, and changes no record. Correct the wrong ones first.",
            examples: [
                "spinectl fhir review clear --patient 9000000009 --record Condition/c1"
            ])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var base: FHIRBaseOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "The id or NHS number of either patient.") var patient: String
        @Option(help: "A record, as `list` shows it. Repeatable.") var record: [String] = []
        @Flag(help: "Clear all records in the patient's list.") var all = false

        func validate() throws {
            if patient.isEmpty { throw ValidationError("--patient must not be empty") }
            guard all == record.isEmpty else {
                throw ValidationError("choose the records with --record, or else give --all")
            }
        }

        func run() async throws { try await FHIRCommand.run { try clear() } }

        private func clear() throws {
            let outcome = try base.servers(connection).endMergeReview(of: record, patient: patient)
            try output.print(
                columns: ["CLEARED", "REMAINING"],
                rows: [["\(outcome.cleared)", "\(outcome.remaining)"]], json: outcome)
        }
    }
}
