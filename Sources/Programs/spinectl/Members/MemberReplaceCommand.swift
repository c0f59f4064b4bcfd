import Diagnosis
import MultiRaft
import ArgumentParser
import SpineClient
import Surveys
import WireProtocol

/// RPC: `spine.v1.Members/Change`. The cluster finishes the replacement by itself.
struct MemberReplaceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace", abstract: "Replace a member with a new one or a standby.",
        discussion: """
            Without --peer-urls or --with, the member must be stopped, and the new one takes its name, zone and \
            peer URLs. Otherwise the old voter is removed once its successor votes in every keyspace.
            """,
        examples: ["spinectl member replace n2 --dry-run", "spinectl member replace n2 --with s2"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var mode: DryRunOption
    @Option(help: "The new node's comma-separated peer URLs, if they differ.")
    var peerUrls: String?
    @Option(help: "The new node's --name. (default: the old one's; required with --peer-urls)")
    var name: String?
    @Option(help: "The new node's --zone. (default: the old one's)")
    var zone: String?
    @Option(
        help: ArgumentHelp("A running standby or learner that takes over.", valueName: "member"))
    var with: String?
    @Argument(help: "The name or ID of the member to replace.")
    var member: String

    private struct Report: Encodable {
        var dryRun: Bool
        var replaced: String
        /// Of the successor; absent in a dry run, unless it exists.
        var id: String?
        var steps: [String]
        var warnings: [String]
        /// For the new node's first start.
        var options: [String]
    }

    func validate() throws {
        for (option, value) in [
            ("peer-urls", peerUrls), ("name", name), ("zone", zone), ("with", with),
        ] {
            guard value?.isEmpty != true else {
                throw ValidationError("--\(option) must not be empty")
            }
        }
        guard peerUrls.map({ $0.contains { $0 != "," } }) ?? true else {
            throw ValidationError("--peer-urls names no URL")
        }
        guard with == nil || (peerUrls ?? name ?? zone) == nil else {
            throw ValidationError(
                "--with takes a member that has its own --peer-urls, --name and --zone")
        }
        guard peerUrls == nil || name != nil else {
            throw ValidationError("--peer-urls needs --name: both members run at once")
        }
    }

    func run() async throws {
        try await connection.runOnCluster { client in
            let before = try await client.requireMemberStates()
            let old = try before.member(member)
            let standby = try with.map(before.member)
            let name = standby?.name ?? name ?? old.name
            try check(name, old, before, isNew: standby == nil)

            var request = Spine_V1_ChangeMembersRequest.Replace()
            (request.id, request.learnerID) = (old.id, standby?.id ?? 0)
            request.peerUrls = peerUrls?.split(separator: ",").map(String.init) ?? []
            let after = try await client.changeMembers(.replace(request), dryRun: mode.dryRun)

            let zone = standby?.zone ?? zone ?? old.zone
            var report = Report(
                dryRun: mode.dryRun, replaced: hexadecimal(old.id),
                id: standby.map { hexadecimal($0.id) }
                    ?? (mode.dryRun ? nil : hexadecimal(after.addedID)),
                steps: steps(old, standby, name: name), warnings: warnings(old, zone: zone, before),
                options: [])
            if standby == nil {
                report.options = JoinOptions.make(
                    name: name, zone: zone.isEmpty ? nil : zone, id: after.addedID,
                    members: after.staying.map { ($0.id, $0.name, $0.peerUrls) },
                    format: output.output)
            }
            let start =
                report.options.isEmpty || mode.dryRun ? [] : JoinOptions.rows(report.options)
            try output.print(
                columns: [], rows: [mode.heading] + report.steps.map { ["  " + $0] } + start,
                json: report)
            for warning in report.warnings { complain("warning: \(warning)") }
        }
    }

    private func check(
        _ name: String, _ old: Spine_V1_MemberState, _ before: Spine_V1_MembersResponse, isNew: Bool
    ) throws {
        guard isNew else { return }
        guard !name.isEmpty else {
            throw refusal("member \(old.label) has never started: give --name")
        }
        let others = before.staying.filter { peerUrls != nil || $0.id != old.id }
        if let other = others.first(where: { $0.name == name }) {
            throw refusal("member \(other.label) has this name: give another --name")
        }
    }

    private func steps(_ old: Spine_V1_MemberState, _ standby: Spine_V1_MemberState?, name: String)
        -> [String]
    {
        if let standby { return ["make \(standby.label) a voter", "then remove \(old.label)"] }
        let addition =
            "add \(escaped(name)) at \(escaped(peerUrls ?? old.peerUrls.joined(separator: ",")))"
        guard peerUrls != nil, old.role == .voter else { return ["remove \(old.label)", addition] }
        return [addition, "remove \(old.label) once \(escaped(name)) has started and caught up"]
    }

    private func warnings(
        _ old: Spine_V1_MemberState, zone: String, _ before: Spine_V1_MembersResponse
    ) -> [String] {
        guard old.role == .voter, zone != old.zone else { return [] }
        let voters = before.members.filter { $0.role == .voter }.map {
            GroupFacts.Voter($0.name, zone: $0.id == old.id ? zone : $0.zone, .healthy)
        }
        guard voters.count > 1,
            GroupFacts("system", voters: voters, zonesMin: nil).neededZones.contains(zone)
        else {
            return []
        }
        return [
            "afterwards, the loss of zone \(escaped(zone).debugDescription) would stop the cluster"
        ]
    }
}
