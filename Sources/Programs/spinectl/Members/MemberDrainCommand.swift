import Diagnosis
import MultiRaft
import ArgumentParser
import SpineClient
import Surveys
import WireProtocol

/// RPC: `spine.v1.Members/Change`.
struct MemberDrainCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain",
        abstract:
            "Move leadership and load-balanced clients off a member, so that it can be stopped.",
        discussion: """
            A drained member still votes and serves requests, but its /readyz fails. The drain lasts across \
            restarts, until --undo. It is refused unless the other voters could commit writes by themselves, \
            or if a created keyspace needs a replica there that cannot move. It waits for such replicas to move.
            """,
        examples: ["spinectl member drain n2", "spinectl member drain n2 --undo"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var drain: DrainOptions
    @Argument(help: "The member's name or ID.")
    var member: String

    func run() async throws {
        try await connection.runOnCluster { client in
            let member = try await client.requireMemberStates().member(member)
            try await drain.run(on: [member], client, output)
        }
    }
}

/// RPC: `spine.v1.Members/Change`.
struct ZoneEvacuateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "evacuate",
        abstract: "Drain every member of a zone before it goes down.",
        discussion: "It is refused unless the other zones could commit writes by themselves.",
        examples: ["spinectl zones evacuate z2 --dry-run"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var drain: DrainOptions
    @Argument(help: "The zone's name.")
    var zone: String

    func run() async throws {
        try await connection.runOnCluster { client in
            let all = try await client.requireMemberStates().staying
            let members = all.filter { !zone.isEmpty && $0.zone == zone }
            guard !members.isEmpty else {
                let zones = Set(all.map(\.zone)).subtracting([""]).sorted().map(escaped)
                throw refusal(
                    "no member is in zone \(escaped(zone)); "
                        + (zones.isEmpty
                            ? "no member was started with --zone"
                            : "the zones are \(zones.joined(separator: ", "))"))
            }
            try await drain.run(on: members, client, output)
        }
    }
}

struct DrainOptions: ParsableArguments {
    @Flag(help: "Return to service.")
    var undo = false
    @OptionGroup var mode: DryRunOption

    private struct Report: Encodable {
        var dryRun: Bool
        var drained: Bool
        var members: [String]
        var steps: [String]
        /// The keyspaces and shards with a replica that cannot move off the members.
        var staying: [String]
    }

    private static let pollInterval: Duration = .milliseconds(250)

    /// Until no keyspace needs the members for its majority.
    private func awaitMoves(
        off ids: [UInt64], from start: Spine_V1_MembersResponse, _ client: SpineClient
    )
        async throws -> Spine_V1_MembersResponse
    {
        var (states, announced) = (start, Set<String>())
        while true {
            let members = states.members.filter { ids.contains($0.id) }
            if let member = members.first(where: { !$0.drained }) {
                throw refusal("the drain of \(member.label) was undone meanwhile")
            }
            let needed = members.flatMap(\.remaining).filter(\.neededForMajority)
            if needed.isEmpty { return states }
            for replica in needed {
                let name = escaped(replica.keyspace)
                guard replica.obstacle.isEmpty else {
                    throw refusal(
                        "do not stop \(members.labels): the drain is in force, but keyspace \(name) needs its replica "
                            + "there, which cannot move: \(escaped(replica.obstacle))")
                }
                if announced.insert(name).inserted {
                    complain("waiting for the replica of keyspace \(name) to move")
                }
            }
            try await Task.sleep(for: Self.pollInterval)
            states = try await client.requireMemberStates()
        }
    }

    func run(on members: [Spine_V1_MemberState], _ client: SpineClient, _ output: OutputOptions)
        async throws
    {
        var request = Spine_V1_ChangeMembersRequest.Drain()
        (request.ids, request.undo) = (members.map(\.id), undo)
        var after = try await client.changeMembers(.drain(request), dryRun: mode.dryRun)
        if !undo, !mode.dryRun {
            after = try await awaitMoves(off: request.ids, from: after, client)
        }
        let drained = after.members.filter { request.ids.contains($0.id) }
        for member in drained where !undo && member.voter.health == .unreachable {
            complain(
                "warning: \(member.label) is unreachable, so no replica moves off it, and autopilot leaves a drained member alone; remove or replace it if it is lost"
            )
        }
        let staying = Set(
            drained.flatMap(\.remaining).filter { !$0.obstacle.isEmpty }.map(\.keyspace)
        ).sorted()
        var steps = members.flatMap { member -> [String] in
            if undo {
                return [
                    member.drained ? "undrain \(member.label)" : "\(member.label) is not drained"
                ]
            }
            let moves = member.leads.map {
                "move the leadership of keyspace \($0) off \(member.label)"
            }
            return [member.drained ? "\(member.label) is already drained" : "drain \(member.label)"]
                + moves
        }
        steps += drained.flatMap { member in
            member.remaining.map { replica in
                let subject = "the replica of keyspace \(escaped(replica.keyspace))"
                return replica.obstacle.isEmpty
                    ? "move \(subject) off \(member.label)"
                        + (replica.neededForMajority ? "" : ", in the background")
                    : "\(subject) stays on \(member.label): \(escaped(replica.obstacle))"
            }
        }
        if !undo {
            let voters = after.members.filter { $0.role == .voter }
            let remaining = voters.map {
                $0.drained ? GroupFacts.Voter($0.name, zone: $0.zone, .unreachable) : $0.voter
            }
            let serving = zip(voters, remaining).filter { $1.health == .healthy }.map(\.0)
            let group = GroupFacts(
                "system", voters: remaining,
                zonesMin: after.groups.first.map { Int($0.zonesRequired) })
            let spare = group.neededMembers.isEmpty ? group.safety.spareVoters : 0
            steps.append(
                "\(serving.labels) keep the quorum; with the drained members stopped, it survives "
                    + (spare > 0 ? "\(spare) more down" : "no further failure"))
        }
        let heading =
            staying.isEmpty || mode.dryRun
            ? mode.heading
            : [
                "Drained, but some replicas cannot move. Their keyspaces lack them while the members are stopped."
            ]
        try output.print(
            columns: [], rows: [heading] + steps.map { ["  " + $0] },
            json: Report(
                dryRun: mode.dryRun, drained: !undo, members: members.map { hexadecimal($0.id) },
                steps: steps, staying: staying))
    }
}
