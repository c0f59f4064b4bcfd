import ArgumentParser
import Foundation
import SpineClient

/// Keeps a keyspace's past from being let go: docs/client/records.md, "Retention".
struct HoldCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hold", abstract: "Protect history from compaction for a time.",
        examples: ["spinectl retention hold set archive --for 48h"],
        subcommands: [HoldListCommand.self, HoldSetCommand.self, HoldReleaseCommand.self])

    static func print(_ holds: [SpineHold], _ output: OutputOptions) throws {
        let rows = holds.map(HoldOutput.init)
        try output.print(
            columns: ["NAME", "REVISION", "EXPIRES"],
            rows: rows.map { [$0.name, "\($0.revision)", $0.expires] }, json: rows)
    }
}

struct HoldOutput: Encodable {
    var name: String
    var revision: Int64
    var expires: String

    init(_ hold: SpineHold) {
        name = hold.name
        revision = hold.revision
        expires = Date(timeIntervalSince1970: Double(hold.expiryMicroseconds) / 1e6)
            .formatted(.iso8601)
    }
}

/// RPC: `spine.v1.Records/Retention`.
struct HoldListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the keyspace's holds.",
        examples: ["spinectl retention hold list --keyspace fhir"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.run { client in
            try HoldCommand.print(try await client.retention().holds, output)
        }
    }
}

/// RPC: `spine.v1.Records/Hold`.
struct HoldSetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Create a hold, or replace its revision and expiry.",
        examples: ["spinectl retention hold set archive --for 48h"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(name: .customLong("for"), help: "How long, such as 90s, 36h or 30d; up to 366d.")
    var time: TimeSpan
    @Option(help: "Keep history readable from this revision on; 0 is the newest.")
    var rev: Int64 = 0
    @Argument(help: "The hold's name, such as archive or feed/pharmacy.")
    var name: String

    func run() async throws {
        try await connection.run { client in
            let hold = try await client.hold(
                name, at: rev == 0 ? nil : rev, for: time.duration)
            try HoldCommand.print([hold], output)
        }
    }
}

/// RPC: `spine.v1.Records/ReleaseHold`.
struct HoldReleaseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "release", abstract: "Release a hold before it expires.",
        examples: ["spinectl retention hold release archive"])

    @OptionGroup var connection: ConnectionOptions
    @Argument(help: "The hold's name.")
    var name: String

    func run() async throws {
        try await connection.run { client in
            try await client.releaseHold(name)
            print("released \(name)")
        }
    }
}
