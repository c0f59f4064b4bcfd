import MultiRaft
import Diagnosis
import ArgumentParser
import SpineClient
import Surveys
import WireProtocol

/// RPC: `spine.v1.Members`. See docs/operations/membership.md.
struct AutopilotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "autopilot",
        abstract: "Replace failed voters and rebuild lost replicas automatically.",
        examples: ["spinectl autopilot enable --dead-after 10m"],
        subcommands: [Status.self, Enable.self, Disable.self], defaultSubcommand: Status.self)

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show the voters' standbys, sick members, and the progress of rebuilds.",
            examples: ["spinectl autopilot status"]
        )

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await connection.runOnCluster {
                try AutopilotCommand.print(try await $0.requireMemberStates(), output)
            }
        }
    }

    struct Enable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "enable",
            abstract:
                "Replace failed voters with standbys, and rebuild a dead member's replicas, within its zone.",
            examples: ["spinectl autopilot enable --dead-after 10m"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "How long a member must be unreachable or sick, from 5s to 7d.")
        var deadAfter = TimeSpan(duration: .seconds(600))

        func validate() throws {
            guard (5...604_800).contains(deadAfter.seconds) else {
                throw ValidationError("--dead-after: \(deadAfter) must be from 5s to 7d")
            }
        }

        func run() async throws {
            try await AutopilotCommand.set(UInt32(deadAfter.seconds), connection, output)
        }
    }

    struct Disable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "disable",
            abstract: "Turn autopilot off. A replacement in progress continues.",
            examples: ["spinectl autopilot disable"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        func run() async throws { try await AutopilotCommand.set(0, connection, output) }
    }

    private struct Report: Encodable {
        struct Voter: Encodable {
            var id: String
            var name: String
            var zone: String
            var reachable: Bool
            var drained: Bool
            /// The names of the healthy, undrained standbys in its zone.
            var standbys: [String]
        }

        var enabled: Bool
        var deadAfterSeconds: UInt32?
        var voters: [Voter]
        /// The health of each member, voter or not, that is sick or unreachable.
        var unhealthy: [String: String]
        /// Only from `status`.
        var healing: HealingFacts?
    }

    private static func set(
        _ seconds: UInt32, _ connection: ConnectionOptions, _ output: OutputOptions
    ) async throws {
        try await connection.runOnCluster { client in
            var request = Spine_V1_ChangeMembersRequest.Autopilot()
            request.deadAfterSeconds = seconds
            var states = try await client.changeMembers(.autopilot(request))
            // The member worked out its stalls under the previous setting.
            states.clearHealing()
            try print(states, output)
        }
    }

    private static func print(_ states: Spine_V1_MembersResponse, _ output: OutputOptions) throws {
        let standbys = states.members.filter {
            $0.role == .standby && $0.voter.health == .healthy && !$0.drained
        }
        let unhealthy = states.members.map(\.voter).filter { $0.health != .healthy }
        let healing = states.healingFacts
        let notes =
            unhealthy.map { "\($0.name) is \($0.health.rawValue)" }.sorted()
            + (healing?.lines ?? [])
        let voters = states.members.filter { $0.role == .voter }.map { voter in
            Report.Voter(
                id: hexadecimal(voter.id), name: voter.name, zone: voter.zone,
                reachable: voter.reachable,
                drained: voter.drained,
                standbys: standbys.filter { !voter.name.isEmpty && $0.zone == voter.zone }.map(
                    \.name))
        }
        let seconds = states.autopilotDeadAfterSeconds
        let summary =
            seconds == 0
            ? "autopilot is off"
            : "autopilot replaces a voter that is unreachable or sick for \(TimeSpan(duration: .seconds(seconds)))"
        let rows = voters.map { voter in
            [
                voter.id, voter.name, voter.zone,
                (voter.reachable ? "reachable" : "unreachable")
                    + (voter.drained ? ", drained" : ""),
                voter.standbys.isEmpty ? "none" : voter.standbys.joined(separator: ","),
            ].map(escaped)
        }
        try output.print(
            columns: ["ID", "VOTER", "ZONE", "STATE", "STANDBYS"],
            rows: rows + [[summary]] + notes.map { [escaped($0)] },
            json: Report(
                enabled: seconds != 0, deadAfterSeconds: seconds == 0 ? nil : seconds,
                voters: voters,
                unhealthy: Dictionary(unhealthy.map { ($0.name, $0.health.rawValue) }) { first, _ in
                    first
                }, healing: healing))
    }
}
