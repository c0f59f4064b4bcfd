import ArgumentParser
import RecoveryRestore
import SpineClient

/// RPC: `spine.v1.Recovery/AbortRestore`. Drops the rows of an interrupted restore, so that the
/// affected keyspaces are empty and serve again. Keyspaces that serve are never changed.
struct BackupAbortRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "abort-restore",
        abstract: "Abandon an interrupted restore.",
        discussion:
            "Its keyspaces are left empty and serve requests again. One that --as has created is deleted.",
        examples: ["spinectl backup abort-restore --endpoints new:2379"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    private struct Aborted: Encodable {
        var name: String
        var manifestSha256: String
    }

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "backup abort-restore")
        try connection.requireNamedCluster()
    }

    func run() async throws {
        try await connection.run { client in
            let interrupted = try await InterruptedRestore(in: client)
            try await interrupted.abort()
            let aborted = interrupted.unfinished.map {
                Aborted(name: $0.name, manifestSha256: $0.state.restoreID)
            }
            if !interrupted.unfinished.allSatisfy(\.isProvisional),
                !interrupted.createdKeyspaces.isEmpty
            {
                complain(
                    "these keyspaces remain: \(interrupted.createdKeyspaces.map(printable).joined(separator: ", ")). "
                        + "Before you restore another target, remove those that it lacks with `spinectl keyspace delete`"
                )
            }
            try output.print(
                columns: aborted.isEmpty ? [] : ["KEYSPACE", "ABORTED RESTORE"],
                rows: aborted.isEmpty
                    ? [["no restore is in progress"]]
                    : aborted.map { [$0.name, $0.manifestSha256] },
                json: aborted, inSnakeCase: true)
        }
    }
}
