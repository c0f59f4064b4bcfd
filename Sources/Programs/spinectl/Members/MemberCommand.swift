import Primitives
import ArgumentParser
import SpineClient

/// Who belongs to the cluster, and how that changes: docs/operations/membership.md.
struct MemberCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "member", abstract: "List, add, remove, replace and drain members.",
        examples: ["spinectl member list"],
        subcommands: [
            MemberListCommand.self, MemberAddCommand.self, MemberRemoveCommand.self,
            MemberUpdateCommand.self, MemberPromoteCommand.self, MemberReplaceCommand.self,
            MemberDrainCommand.self,
        ])
}

/// RPC: `etcdserverpb.Cluster/MemberList`, for the cluster and for each keyspace's group.
struct MemberListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the members and their roles in each Raft group.",
        examples: ["spinectl member list"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await MemberTable.read(client).print(output)
        }
    }
}

/// RPC: `etcdserverpb.Cluster/MemberRemove`. Returns once no group relies on the member.
struct MemberRemoveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Remove a member permanently.",
        discussion: "The member leaves every Raft group. If it is running, it stops by itself.",
        examples: ["spinectl member remove 8e9e05c52164694d"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The member's id, as \"member list\" prints it.")
    var id: MemberID

    func run() async throws {
        try await connection.runOnCluster { client in
            do throws(SpineError) {
                _ = try await client.removeMember(id.value)
            } catch {
                if error.code == .outcomeUnknown {
                    complain(
                        "the removal may still complete; see `spinectl member list` and `spinectl autopilot status`"
                    )
                } else if error.cause == .unhealthyCluster {
                    complain(
                        "the remaining voters would have no healthy majority; `spinectl doctor` names the unhealthy ones"
                    )
                }
                throw error
            }
            try output.print(
                line: "OK", "member \(hexadecimal(id.value)) removed",
                json: ["removed": hexadecimal(id.value)])
        }
    }
}

/// RPC: `etcdserverpb.Cluster/MemberUpdate`.
struct MemberUpdateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Change a member's peer URLs.",
        examples: ["spinectl member update 8e9e05c52164694d --peer-urls https://10.0.1.7:2380"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Comma-separated URLs, such as http://10.0.0.4:2380.")
    var peerUrls: String
    @Argument(help: "The member's id, as \"member list\" prints it.")
    var id: MemberID

    func run() async throws {
        try await connection.runOnCluster { client in
            _ = try await client.updateMember(
                id.value, peerURLs: peerUrls.split(separator: ",").map(String.init))
            try output.print(
                line: "OK", "member \(hexadecimal(id.value)) now has the peer URLs \(peerUrls)",
                json: ["updated": hexadecimal(id.value)])
        }
    }
}

/// RPC: `etcdserverpb.Cluster/MemberPromote`. Returns once the member votes in every group.
struct MemberPromoteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Promote a learner that has caught up to a voter.",
        examples: ["spinectl member promote 8e9e05c52164694d"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Argument(help: "The member's id, as \"member list\" prints it.")
    var id: MemberID

    func run() async throws {
        try await connection.runOnCluster { client in
            _ = try await client.promoteMember(id.value)
            try output.print(
                line: "OK", "member \(hexadecimal(id.value)) promoted to voter",
                json: ["promoted": hexadecimal(id.value)])
        }
    }
}

/// In hexadecimal, as it is printed everywhere.
struct MemberID: ExpressibleByArgument {
    var value: UInt64

    init?(argument: String) {
        guard let value = UInt64(argument, radix: 16), value != 0 else { return nil }
        self.value = value
    }
}
