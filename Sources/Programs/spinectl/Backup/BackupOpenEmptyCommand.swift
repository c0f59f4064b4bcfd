import ArgumentParser
import RecoveryRestore
import SpineClient

/// RPC: the restore of `spine.v1.Recovery`, without rows.
struct BackupOpenEmptyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "open-empty",
        abstract: "Open a keyspace that a restore left out, without its records.",
        discussion: """
            It opens default, fhir or the missing shards of the --keyspace, which can then no longer be restored. For \
            any other keyspace that was left out, use `spinectl keyspace create`.
            """,
        examples: ["spinectl backup open-empty --keyspace default --endpoints new:2379"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard connection.namedKeyspace != nil else {
            throw ValidationError("name the keyspace with --keyspace")
        }
        try connection.requireNamedCluster()
    }

    func run() async throws {
        try await connection.run(keyspace: "default") { client in
            let opened = try await InterruptedRestore(in: client).openEmpty(
                connection.namedKeyspace ?? "")
            try output.print(
                columns: ["OPENED EMPTY"], rows: opened.map { [$0] }, json: ["opened": opened])
        }
    }
}
