import ArgumentParser
import SpineClient

/// The short way to `spinectl member list`.
struct MembersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members", abstract: "List the members; the same as `member list`.",
        examples: ["spinectl members"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await MemberTable.read(client).print(output)
        }
    }
}
