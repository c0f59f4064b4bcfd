import ArgumentParser
import SpineClient

/// The cluster level: docs/operations/upgrades.md.
struct UpgradeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "upgrade",
        abstract: "Control the cluster level in a rolling upgrade.",
        examples: ["spinectl upgrade status"],
        subcommands: [
            UpgradeStatusCommand.self, UpgradeHoldCommand.self, UpgradeFinalizeCommand.self,
        ],
        defaultSubcommand: UpgradeStatusCommand.self)

    private struct Report: Encodable {
        struct Member: Encodable {
            var id: String
            var name: String
            var supportedLevel: Int?
        }

        var level: Int
        var held: Bool
        var members: [Member]
    }

    static func print(_ status: UpgradeStatus, _ output: OutputOptions) throws {
        let members = status.members.map {
            Report.Member(id: hexadecimal($0.id), name: $0.name, supportedLevel: $0.supportedLevel)
        }
        let rows = members.map {
            [$0.id, $0.name, $0.supportedLevel.map(String.init) ?? "unreachable"]
        }
        let hold = status.isHeld ? ", held until \"spinectl upgrade finalize\"" : ""
        try output.print(
            columns: ["ID", "NAME", "SUPPORTED LEVEL"],
            rows: rows + [["cluster level \(status.level)\(hold)"]],
            json: Report(level: status.level, held: status.isHeld, members: members))
    }
}

/// RPC: `spine.v1.Upgrade/Status`.
struct UpgradeStatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the cluster level and the highest level that each member supports.",
        examples: ["spinectl upgrade status"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster {
            try UpgradeCommand.print(try await $0.upgradeStatus(), output)
        }
    }
}

/// RPC: `spine.v1.Upgrade/Hold`.
struct UpgradeHoldCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hold",
        abstract: "Hold the cluster level, so that members can be rolled back.",
        examples: ["spinectl upgrade hold"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            let status = try await client.holdUpgrade()
            try UpgradeCommand.print(status, output)
            if status.members.allSatisfy({ $0.supportedLevel ?? 0 <= status.level }) {
                complain(
                    "warning: the cluster is already at level \(status.level); the hold applies to the "
                        + "next level, and does not allow a rollback to an earlier one")
            }
        }
    }
}

/// RPC: `spine.v1.Upgrade/Finalize`.
struct UpgradeFinalizeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "finalize",
        abstract: "End the hold and raise the cluster level.",
        discussion: "No member can be rolled back afterwards.",
        examples: ["spinectl upgrade finalize"]
    )

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            // An old member takes its own level for the highest, so it would end the hold and report success.
            let members = try await client.upgradeStatus().members
            let highest = members.compactMap(\.supportedLevel).max() ?? 0
            let reasons: [String] = members.compactMap { member in
                guard let level = member.supportedLevel, level < highest else { return nil }
                return "member \(hexadecimal(member.id)) (\(member.name)) supports level \(level)"
            }
            guard reasons.isEmpty else {
                complain(
                    "cannot raise the cluster to level \(highest): \(reasons.joined(separator: ", ")); first upgrade or remove each of them, or drop its --max-cluster-level"
                )
                throw ExitCode(1)
            }
            try UpgradeCommand.print(try await client.finalizeUpgrade(), output)
        }
    }
}
