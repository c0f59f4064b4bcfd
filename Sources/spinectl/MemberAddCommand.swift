import ArgumentParser
import SpineClient

/// RPC: `etcdserverpb.Cluster/MemberAdd`. Prints the options with which the new node is to be started.
struct MemberAddCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Adds a member and prints how to start it.")

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Comma-separated URLs, such as http://10.0.0.4:2380.")
    var peerUrls: String
    @Flag(help: "No vote before \"member promote\"; otherwise it gets one once it has caught up.")
    var learner = false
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
    }

    func run() async throws {
        try await connection.run { client in
            let advice = zone == nil ? await Self.zoneAdvice(client) : nil
            let (added, members) = try await client.addMember(
                peerURLs: peerUrls.split(separator: ",").map(String.init), asLearner: learner)
            let cluster = members.flatMap { member in
                let known = member.id == added.id ? name : member.name
                return member.peerURLs.map { "\(known)=\($0)" }
            }
            var options = [
                "--name \(name)", "--initial-cluster-state existing",
                "--initial-advertise-peer-urls \(added.peerURLs.joined(separator: ","))",
                "--initial-cluster \(cluster.joined(separator: ","))",
            ]
            if let zone { options.append("--zone \(Self.shellQuoted(zone))") }
            // A shell rejects the placeholder, so pasting it cannot create a zone by accident.
            let reminder = advice.map { [["  --zone <ZONE>"], [$0]] } ?? []
            try output.print(
                columns: [],
                rows: [
                    ["OK", "member \(hexadecimal(added.id)) added"],
                    ["Start it with an empty --data-dir and:"],
                ] + options.map { ["  " + $0] } + reminder,
                json: Answer(
                    id: hexadecimal(added.id), options: options,
                    missingOptions: advice == nil ? nil : ["--zone"]))
        }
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

    private static func shellQuoted(_ word: String) -> String {
        word.allSatisfy { $0.isLetter || $0.isNumber || "-_./:".contains($0) }
            ? word : "'\(word.replacing("'", with: "'\\''"))'"
    }
}
