import ArgumentParser
import Foundation
import SpineClient
import WireProtocol

/// RPCs: `ListDoubts` and `SettleDoubt` of `spine.v1.Keyspaces`.
struct DoubtCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "doubt",
        abstract: "List and settle transactions whose deciding group is lost.",
        examples: ["spinectl doubt list people"],
        subcommands: [List.self, Settle.self, Dismiss.self])

    struct Options: ParsableArguments {
        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "The sharded keyspace or partitioned base.") var name: String

        /// Prints the transaction with its new state.
        func settle(
            _ transaction: String, _ action: Spine_V1_SettleDoubtRequest.Action, as state: String
        )
            async throws
        {
            try await connection.runOnCluster { client in
                var report = Report(
                    try await client.settleDoubt(transaction, of: name, action), of: name)
                for index in report.doubts.indices { report.doubts[index].state = state }
                try report.print(output)
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract:
                "List the transactions in doubt, their keys, and whether they have committed.",
            examples: ["spinectl doubt list people"])

        @OptionGroup var options: Options

        func run() async throws {
            try await options.connection.runOnCluster { client in
                try Report(try await client.doubts(of: options.name), of: options.name).print(
                    options.output)
            }
        }
    }

    struct Settle: AsyncParsableCommand {
        enum Outcome: String, ExpressibleByArgument, CaseIterable { case commit, abort }

        static let configuration = CommandConfiguration(
            commandName: "settle",
            abstract: "End a transaction in doubt, and release its locks.",
            discussion: """
                It is refused while the deciding group has a majority. The outcome must be commit if \
                the list shows the transaction as committed, and otherwise abort.
                """,
            examples: ["spinectl doubt settle people 5f3a9c0e7b21d846 --outcome abort"])

        @OptionGroup var options: Options
        @Argument(help: "Its ID in the list.") var transaction: String
        @Option(help: "What the other groups do with their writes.") var outcome: Outcome
        @Flag(help: "Abort even if a group that cannot be searched may have applied it.")
        var unverified = false

        func validate() throws {
            guard outcome == .abort || !unverified else {
                throw ValidationError("--unverified needs --outcome abort")
            }
        }

        func run() async throws {
            switch outcome {
            case .commit: try await options.settle(transaction, .commit, as: "applied")
            case .abort:
                try await options.settle(
                    transaction, unverified ? .abortUnverified : .abort, as: "aborted")
            }
        }
    }

    struct Dismiss: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "dismiss",
            abstract: "Forget a contradicted transaction once you have corrected its records.",
            examples: ["spinectl doubt dismiss people 5f3a9c0e7b21d846"])

        @OptionGroup var options: Options
        @Argument(help: "Its ID in the list.") var transaction: String

        func run() async throws { try await options.settle(transaction, .dismiss, as: "dismissed") }
    }

    private struct Report: Encodable {
        struct Part: Encodable {
            var group: String
            var keys: [String]
            var keyCount: Int
        }

        struct Doubt: Encodable {
            var transaction: String
            var state: String
            var decider: String
            var prepared: String
            var parts: [Part]
            var unsearched: [String]
        }

        var doubts: [Doubt]
        var unavailable: [String]

        init(_ response: Spine_V1_DoubtsResponse, of keyspace: String) {
            func name(_ group: UInt32) -> String { "\(keyspace).\(group)" }
            unavailable = response.unavailable.map(name)
            doubts = response.doubts.map { doubt in
                let time = Date(
                    timeIntervalSince1970: Double(doubt.preparedMicroseconds / 1_000_000))
                let parts = doubt.parts.map { part in
                    Part(
                        group: name(part.group), keys: part.keys.map { display([UInt8]($0)) },
                        keyCount: Int(part.keyCount))
                }
                return Doubt(
                    transaction: printable(doubt.transaction), state: Self.word(for: doubt.state),
                    decider: name(doubt.decider), prepared: time.ISO8601Format(), parts: parts,
                    unsearched: doubt.unsearched.map(name))
            }
        }

        private static func word(for state: Spine_V1_Doubt.State) -> String {
            switch state {
            case .deciderAvailable: "decider-available"
            case .committed: "committed"
            case .noCommitFound: "no-commit-found"
            case .unverified: "unverified"
            case .aborted: "aborted"
            case .contradicted: "contradicted"
            case .unspecified, .UNRECOGNIZED: "unknown"
            }
        }

        func print(_ output: OutputOptions) throws {
            var rows: [[String]] = []
            for doubt in doubts {
                for part in doubt.parts {
                    let hidden = part.keyCount - part.keys.count
                    let keys = part.keys + (hidden > 0 ? ["(\(hidden) more)"] : [])
                    for key in keys.isEmpty ? ["(only reads)"] : keys {
                        rows.append([
                            doubt.transaction, doubt.state, doubt.decider, doubt.prepared,
                            part.group, key,
                        ])
                    }
                }
            }
            if !unavailable.isEmpty {
                rows.append(["no response from \(unavailable.joined(separator: ", "))"])
            }
            try output.print(
                columns: ["TRANSACTION", "STATE", "DECIDER", "PREPARED", "GROUP", "KEY"],
                rows: rows,
                json: self, inSnakeCase: true)
        }
    }
}
