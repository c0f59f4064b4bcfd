import ArgumentParser
import SpineClient
import WireProtocol

/// RPC: `etcdserverpb.Cluster/MemberAdd`. Prints the options with which the new node is to be started.
struct MemberAddCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Add a member and print how to start it.",
        examples: ["spinectl member add n4 --peer-urls https://10.0.1.6:2380 --zone z1"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Comma-separated URLs, such as http://10.0.0.4:2380.")
    var peerUrls: String
    @Flag(
        help:
            "Add a learner, which does not vote until \"member promote\". By default, a member votes once it has caught up."
    )
    var learner = false
    @Flag(
        help: "A learner that waits to replace a voter; see \"member replace\" and \"autopilot\".")
    var standby = false
    @Flag(help: "Holds replicas of created keyspaces only, and does not vote in the built-in ones.")
    var storage = false
    @Option(help: "The new node's availability zone, printed as its --zone.")
    var zone: String?
    @Argument(help: "The new node's --name.")
    var name: String

    private struct Answer: Encodable {
        var id: String
        var options: [String]
        /// Options that the node needs and whose values were not given; absent if there are none.
        var missingOptions: [String]?
    }

    func validate() throws {
        guard zone?.isEmpty != true else { throw ValidationError("--zone must not be empty") }
        guard [learner, standby, storage].count(where: \.self) < 2 else {
            throw ValidationError("give only one of --learner, --standby and --storage")
        }
    }

    func run() async throws {
        try await connection.runOnCluster { client in
            let advice = zone == nil ? await Self.zoneAdvice(client) : nil
            let (id, members) = try await add(client)
            let options = JoinOptions.make(
                name: name, zone: zone, id: id, members: members, format: output.output)
            // A shell rejects the placeholder, so pasting it cannot create a zone by accident.
            let reminder = advice.map { [["  --zone <ZONE>"], [$0]] } ?? []
            try output.print(
                columns: [],
                rows: [["OK", "member \(hexadecimal(id)) added"]] + JoinOptions.rows(options)
                    + reminder,
                json: Answer(
                    id: hexadecimal(id), options: options,
                    missingOptions: advice == nil ? nil : ["--zone"]))
        }
    }

    private func add(
        _ client: SpineClient
    ) async throws -> (UInt64, [(id: UInt64, name: String, peerURLs: [String])]) {
        let urls = peerUrls.split(separator: ",").map(String.init)
        guard standby || storage else {
            let (added, members) = try await client.addMember(peerURLs: urls, asLearner: learner)
            return (added.id, members.map { ($0.id, $0.name, $0.peerURLs) })
        }
        var request = Spine_V1_ChangeMembersRequest.AddStandby()
        request.peerUrls = urls
        let after = try await client.changeMembers(
            storage ? .addStorage(request) : .addStandby(request))
        return (after.addedID, after.staying.map { ($0.id, $0.name, $0.peerUrls) })
    }

    /// How to fill in `--zone`; nil if the cluster does not use zones.
    private static func zoneAdvice(_ client: SpineClient) async -> String? {
        let advice = "Replace <ZONE> with the new node's availability zone"
        do throws(SpineError) {
            let zones = Set(try await client.zones().members.map(\.zone)).subtracting([""]).sorted()
            return zones.isEmpty ? nil : "\(advice) (in use: \(zones.joined(separator: ", ")))."
        } catch {
            // etcd refuses the call: it has no zones.
            return error.code == .refused ? nil : "\(advice)."
        }
    }
}
