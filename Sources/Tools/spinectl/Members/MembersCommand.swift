import ArgumentParser
import SpineClient

/// The short way to `spinectl member list`.
struct MembersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members", abstract: "Prints who belongs to the cluster: member list.")

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await MemberTable.read(client).print(output)
        }
    }
}
