import ArgumentParser
import Diagnosis
import OperatorTools
import Primitives
import SpineClient
import WireProtocol

/// RPC: `etcdserverpb.Maintenance/Status`, at every endpoint, then one linearizable read. Exits with 1
/// when an endpoint does not respond or has no leader, or when the keyspace has no quorum.
struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the status of each endpoint.",
        examples: ["spinectl status --endpoints n1:2379,n2:2379,n3:2379"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    private struct Row: Encodable {
        var endpoint: String
        var error: String?
        var member: String?
        var cluster: String?
        var version: String?
        var leader: Bool?
        var term: UInt64?
        var index: UInt64?
        var applied: UInt64?
        var revision: Int64?
        var bytes: Int64?
        var authentication: Bool?
        var flags: [String]?
        var standby: StandbyState?
    }

    func run() async throws {
        try await connection.run { client in
            // Unlike those of the statuses, these have their schemes.
            let (urls, settings) = try connection.resolve()
            var rows: [Row] = []
            let statuses = await client.status()
            let isAnyUp = statuses.contains { (try? $0.status.get()) != nil }
            let isSecured = isAnyUp ? try? await client.isAuthenticationEnabled() : nil
            // Any user may ask for the status, and only a monitor for that of the backups.
            let backups: Spine_V1_BackupStatus? = isAnyUp ? try? await client.backupStatus() : nil
            let standby: StandbyState? = backups.flatMap {
                $0.hasStandby ? StandbyState($0.standby, at: UTCTime(microseconds: $0.nowUs)) : nil
            }
            for (url, (endpoint, status)) in zip(urls, statuses) {
                switch status {
                case .success(let node):
                    let flags: Fact<SafetyFlags?> = await SafetyFlags.fetch(
                        from: url, settings: settings)
                    if let reason = flags.reason {
                        complain(
                            escaped("warning: the flags of \(endpoint) are unknown: \(reason)"))
                    }
                    rows.append(
                        Row(
                            endpoint: endpoint, member: hexadecimal(node.memberID),
                            cluster: hexadecimal(node.clusterID), version: node.version,
                            leader: node.isLeader, term: node.raftTerm, index: node.raftIndex,
                            applied: node.raftAppliedIndex, revision: node.revision,
                            bytes: node.databaseBytes, authentication: isSecured,
                            flags: flags.value??.names, standby: standby))
                case .failure(let error) where error.code == .refused && !isAnyUp: throw error
                case .failure(let error):
                    rows.append(Row(endpoint: endpoint, error: error.message))
                }
            }
            try output.print(
                columns: [
                    "ENDPOINT", "MEMBER", "VERSION", "LEADER", "TERM", "INDEX", "APPLIED",
                    "REVISION", "BYTES", "FLAGS",
                ],
                rows: rows.map { row in
                    if let error = row.error { return [row.endpoint, "unreachable: \(error)"] }
                    return [
                        row.endpoint, row.member ?? "", row.version ?? "",
                        row.leader == true ? "yes" : "no", "\(row.term ?? 0)",
                        "\(row.index ?? 0)", "\(row.applied ?? 0)", "\(row.revision ?? 0)",
                        "\(row.bytes ?? 0)",
                        row.flags.map { $0.isEmpty ? "none" : $0.joined(separator: ",") }
                            ?? "unknown",
                    ]
                } + (standby.map { [[$0.description]] } ?? []), json: rows)
            if isSecured == false {
                let isOpen: Bool = rows.contains {
                    $0.error == nil && $0.flags?.contains("--insecure") != false
                }
                let callers: String = isOpen ? "any client" : "any program on a member's host"
                complain(
                    "warning: authentication is off, so \(callers) may read and change every record (spinectl auth enable)"
                )
            }
            let nodes = statuses.compactMap { try? $0.status.get() }
            if let problem = await Self.quorumProblem(nodes, standby == nil ? client : nil) {
                throw refusal(problem)
            }
            if nodes.count < statuses.count { throw ExitCode(1) }
        }
    }

    /// - Parameter nodes: the endpoints that responded.
    /// - Parameter client: nil for a standby, which serves no reads.
    private static func quorumProblem(_ nodes: [NodeStatus], _ client: SpineClient?) async
        -> String?
    {
        guard !nodes.isEmpty else { return nil }
        let leaderless = nodes.filter { $0.leader == 0 }.map(\.endpoint)
        guard leaderless.isEmpty else {
            return "no leader is known at \(leaderless.joined(separator: ", ")): "
                + "no quorum is reachable from there, or an election is in progress"
        }
        // Members keep naming a leader for an election timeout after the quorum is lost.
        var options = GetOptions()
        options.countOnly = true
        do throws(SpineError) {
            _ = try await client?.get(.key("health"), options)
            return nil
        } catch {
            // A refusal, such as during a restore, says nothing against the quorum.
            return error.code == .refused || error.cause == .closed
                ? nil : "no quorum confirmed a read: \(error)"
        }
    }
}
