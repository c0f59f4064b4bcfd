import ArgumentParser
import Primitives
import SpineClient

/// Held snapshots: docs/client/snapshots.md.
struct ReadSnapshotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "read-snapshot",
        abstract: "Hold one state of a keyspace for several reads.",
        discussion: """
            Give the token to get or query with --snapshot. `spinectl retention hold list` shows the open \
            snapshots. For backups, see `spinectl backup`.
            """,
        examples: ["spinectl read-snapshot open --keyspace people --for 10m"],
        subcommands: [ReadSnapshotOpenCommand.self, ReadSnapshotCloseCommand.self])
}

/// A snapshot's token in hexadecimal.
struct SnapshotToken {
    var bytes: [UInt8]

    @Sendable static func argument(_ text: String) throws -> SnapshotToken {
        guard let bytes = Hex.decode(text), !bytes.isEmpty else {
            throw ValidationError("expected the token that `spinectl read-snapshot open` printed")
        }
        return SnapshotToken(bytes: bytes)
    }
}

/// RPC: `spine.v1.Records/OpenSnapshot`.
struct ReadSnapshotOpenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "open", abstract: "Open a snapshot, and print its token.",
        examples: ["spinectl read-snapshot open --keyspace people --for 10m"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(name: .customLong("for"), help: "How long it lasts, such as 90s or 10m; up to 1h.")
    var time = TimeSpan(duration: .seconds(300))

    private struct Opened: Encodable {
        var snapshot: String
        var revision: Int64?
        var expires: String?
        var hold: String?
    }

    func run() async throws {
        try await connection.run { client in
            let snapshot = try await client.openSnapshot(for: time.duration)
            let opened = Opened(
                snapshot: Hex.encode(snapshot.token), revision: snapshot.status?.revision,
                expires: snapshot.status.map { "\(UTCTime(microseconds: $0.expiryMicroseconds))" },
                hold: snapshot.status?.hold)
            try output.print(line: opened.snapshot, json: opened)
        }
    }
}

/// RPC: `spine.v1.Records/CloseSnapshot`.
struct ReadSnapshotCloseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "close", abstract: "End a snapshot before it expires.",
        examples: ["spinectl read-snapshot close --keyspace people 5f0c9a1e"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The snapshot's token.", transform: SnapshotToken.argument)
    var token: SnapshotToken

    func run() async throws {
        try await connection.run { client in
            try await client.snapshot(token: token.bytes).close()
            try output.print(line: "closed", json: ["closed": true])
        }
    }
}
