import ArgumentParser
import Foundation
import SpineClient

/// What a keyspace keeps of its past: docs/client/records.md, "Retention". RPC: `spine.v1.Records/Retention`.
struct RetentionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "retention",
        abstract: "Set how much history a keyspace keeps, or hold it.",
        examples: ["spinectl retention show --keyspace fhir"],
        subcommands: [RetentionShowCommand.self, RetentionSetCommand.self, HoldCommand.self],
        defaultSubcommand: RetentionShowCommand.self)
}

struct RetentionShowCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract: "Show the policy, the oldest revision and the holds.",
        examples: ["spinectl retention show --keyspace fhir"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    private struct Status: Encodable {
        var keeps: String
        var historyFloor: Int64
        var compactRevision: Int64
        var revision: Int64
        var holds: [HoldOutput]
    }

    func run() async throws {
        try await connection.run { client in
            let status = try await client.retention()
            let holds = status.holds.map(HoldOutput.init)
            try output.print(
                columns: ["KEEPS", "HISTORY FROM", "ETCD FROM", "REVISION", "HOLDS"],
                rows: [
                    [
                        status.retention.words, "\(status.historyFloor)",
                        "\(status.compactRevision)", "\(status.revision)",
                        holds.map(\.name).joined(separator: ","),
                    ]
                ],
                json: Status(
                    keeps: status.retention.words, historyFloor: status.historyFloor,
                    compactRevision: status.compactRevision, revision: status.revision,
                    holds: holds), inSnakeCase: true)
        }
    }
}

/// RPC: `spine.v1.Records/SetRetention`.
struct RetentionSetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Set how much history the keyspace keeps.",
        discussion: "Versions outside the new policy may be erased at once, and permanently.",
        examples: ["spinectl retention set --age 30d"])

    @OptionGroup var connection: ConnectionOptions
    @Flag(help: "Keep everything.")
    var all = false
    @Flag(help: "Keep history until an etcd client compacts it. Not for keyspace fhir.")
    var uncompacted = false
    @Option(
        help: "Keep replaced and deleted versions for this long, such as 90s, 36h or 30d.")
    var age: TimeSpan?
    @Option(help: "Keep this many of the newest revisions readable.")
    var revisions: Int64?
    @Flag(help: "Confirm shortening the retention of a keyspace of clinical records.")
    var eraseHistory = false

    func validate() throws {
        let given = [all, uncompacted, age != nil, revisions != nil].count(where: \.self)
        guard given == 1 else {
            throw ValidationError("give exactly one of --all, --uncompacted, --age and --revisions")
        }
    }

    func run() async throws {
        let retention: SpineRetention =
            if let age {
                .age(age.duration)
            } else if let revisions {
                .revisions(revisions)
            } else {
                all ? .all : .uncompacted
            }
        try await connection.run { client in
            try await client.setRetention(retention, erasesHistory: eraseHistory)
            print("\(connection.keyspace) keeps \(retention.words)")
        }
    }
}

extension SpineRetention {
    /// As people say it; the same in every output.
    fileprivate var words: String {
        switch self {
        case .all: "all"
        case .uncompacted: "uncompacted"
        case .age(let age): "age \(TimeSpan(duration: age))"
        case .revisions(let count): "revisions \(count)"
        }
    }
}

/// A number and a unit: s, m, h or d.
struct TimeSpan: ExpressibleByArgument, CustomStringConvertible {
    var duration: Duration

    private static let units: [(letter: Character, seconds: Int64)] = [
        ("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1),
    ]

    init(duration: Duration) { self.duration = duration }

    init?(argument: String) {
        guard let unit = Self.units.first(where: { $0.letter == argument.last }),
            let count = Int64(argument.dropLast()), count > 0
        else { return nil }
        let (seconds, overflow) = count.multipliedReportingOverflow(by: unit.seconds)
        guard !overflow else { return nil }
        duration = .seconds(seconds)
    }

    var defaultValueDescription: String { description }

    /// In the largest unit that it is a multiple of.
    var description: String {
        let seconds = duration.components.seconds
        guard let unit = Self.units.first(where: { seconds % $0.seconds == 0 }) else {
            preconditionFailure("\(seconds) is no multiple of 1")
        }
        return "\(seconds / unit.seconds)\(unit.letter)"
    }
}
