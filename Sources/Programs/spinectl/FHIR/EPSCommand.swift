import ArgumentParser
import FHIRTools
import Foundation

struct EPSCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "eps", abstract: "Find and resolve prescriptions that need attention.",
        examples: ["spinectl eps exceptions --organisation Y99999"],
        subcommands: [Exceptions.self, Acknowledge.self, Free.self])

    struct Exceptions: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "exceptions",
            abstract: "List the prescriptions that need attention.",
            discussion:
                "The exit code is 0 for a complete list, empty or not, and 2 if the server has not caught up, so that exceptions may be missing.",
            examples: [
                "spinectl eps exceptions --organisation Y99999",
                "spinectl eps exceptions --kind held-by-closed-pharmacy --all",
            ])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions
        @Option(
            help:
                "The ODS code of a practice or pharmacy. An administrator can leave it out for all."
        )
        var organisation: String?
        @Option(
            help:
                "Only this kind: stranded, not-nominated, uncollected, cancelled-while-held, suspended-while-held, held-by-closed-pharmacy, possible-double-supply, irregular-supply or patient-confirmed. Repeatable."
        )
        var kind: [String] = []
        @Flag(help: "Also list acknowledged exceptions.") var all = false

        func run() async throws { try await FHIRCommand.run { try list() } }

        private func list() throws {
            let list = try connection.servers().exceptions(
                organisation: organisation, kinds: kind, includesAcknowledged: all)
            var rows: [[String]] = list.exceptions.map(Self.row)
            // Also in the table, because a reader of a saved one sees no exit code.
            if !list.complete { rows.append(["INCOMPLETE: exceptions may be missing"]) }
            try output.print(
                columns: [
                    "PRESCRIPTION", "ISSUE", "KIND", "CAUSE", "SINCE", "PATIENT", "PRESCRIBER",
                    "PHARMACY", "MARKS", "MESSAGE",
                ], rows: rows, json: list)
            if let warning = list.warning { complain(printable(warning)) }
            if !list.complete { throw ExitCode(2) }
        }

        private static func row(_ entry: ExceptionListing.Entry) -> [String] {
            let marks: [String] = [("urgent", entry.urgent), ("acknowledged", entry.acknowledged)]
                .filter { $0.1 == true }.map(\.0)
            let cells: [String?] = [
                entry.prescriptionId, entry.issue.map(String.init), entry.kind, entry.cause,
                entry.since, entry.nhsNumber, entry.prescriber, entry.pharmacy,
                marks.isEmpty ? nil : marks.joined(separator: ","), entry.message,
            ]
            return cells.map { printable($0 ?? "-") }
        }
    }

    struct Acknowledge: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "acknowledge",
            abstract: "Record that an organisation has dealt with an exception.",
            discussion:
                "It leaves that organisation's default list and the alert until its cause changes. The prescription stays as it is.",
            examples: [
                #"""
                spinectl eps acknowledge 24F5DA-A83008-7EFE6Z \
                --kind stranded --organisation A83008
                """#
            ])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "The prescription's short-form ID.") var prescription: String
        @Option(help: "The exception's kind, as `exceptions` shows it.") var kind: String
        @Option(help: "The ODS code of the practice or pharmacy whose list has it.")
        var organisation: String

        func run() async throws {
            try await FHIRCommand.run {
                try connection.servers().acknowledge(kind, of: prescription, by: organisation)
                try output.print(
                    line: printable("Acknowledged \(kind) of \(prescription) for \(organisation)"),
                    json: [
                        "prescriptionId": prescription, "kind": kind, "organisation": organisation,
                    ])
            }
        }
    }

    struct Free: AsyncParsableCommand {
        private struct Report: Encodable {
            var prescriptionId, pharmacy: String
            var warnings: [String]
        }

        static let configuration = CommandConfiguration(
            commandName: "free",
            abstract: "Take a prescription from the pharmacy that holds it.",
            discussion:
                "Another pharmacy can then download it, so first check that the patient has not been supplied. If the pharmacy has reported part of a supply, the issue ends instead. The exit code is 1 if it is refused, and 3 if the outcome is unknown.",
            examples: [
                #"""
                spinectl eps free 24F5DA-A83008-7EFE6Z \
                --pharmacy FA565 --reason 'The pharmacy has closed'
                """#
            ])

        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "The prescription's short-form ID.") var prescription: String
        @Option(help: "The ODS code of the pharmacy that holds it.") var pharmacy: String
        @Option(help: "Why, for the prescription's history.") var reason: String
        @Option(help: "The issue, from 1. (default: the one that the pharmacy holds)")
        var issue: Int?
        @Flag(help: "Free it although the pharmacy has not closed. This needs an administrator.")
        var force = false
        @Option(help: "The UUID that an attempt with an unknown outcome printed, to repeat it.")
        var requestId: String?

        func validate() throws {
            guard requestId.map({ UUID(uuidString: $0) != nil }) != false else {
                throw ValidationError("--request-id must be a UUID")
            }
            guard issue ?? 1 >= 1 else { throw ValidationError("--issue counts from 1") }
        }

        func run() async throws { try await FHIRCommand.run { try free() } }

        private func free() throws {
            let id = requestId.flatMap(UUID.init(uuidString:)) ?? UUID()
            let warnings: [String]
            do {
                warnings = try connection.servers().free(
                    prescription, from: pharmacy, reason: reason, issue: issue, force: force,
                    requestID: id)
            } catch var error as ToolError where error.isOutcomeUnknown {
                error.description += "; it may have been freed: repeat with --request-id \(id)"
                throw error
            }
            try output.print(
                line: printable("Freed \(prescription) from \(pharmacy)"),
                json: Report(prescriptionId: prescription, pharmacy: pharmacy, warnings: warnings))
            for warning in warnings { complain(printable(warning)) }
        }
    }
}
