import SpineClient
import Surveys
import WireProtocol

/// Members as people read them: who is to belong to the cluster, and how far its groups have followed.
struct MemberTable {
    private static let keyspaces = ["system", "default", "fhir"]

    struct Row: Encodable {
        var id: String
        var name: String
        /// `started`, `unstarted`, or `leaving`: a group still has it.
        var status: String
        /// By keyspace: `voter`, `learner`, `catching up`, `quarantined`, or `absent`.
        var groups: [String: String]
        var peers: [String]
        var clients: [String]
        /// These six are absent unless they are set.
        var sickness: String?
        var drained: Bool?
        var standby: Bool?
        var storage: Bool?
        var replaces: String?
        /// The keyspaces and shards in which its replica is quarantined.
        var quarantined: [String]?

        var statusText: String {
            let notes = [
                sickness, quarantined.map { _ in "quarantined" }, drained.map { _ in "drained" },
                standby.map { _ in "standby" },
                storage.map { _ in "storage" },
                replaces.map { "replaces \($0)" },
            ]
            return ([status] + notes.compactMap(\.self)).joined(separator: ", ")
        }
    }

    private(set) var rows: [Row] = []

    static func read(_ client: SpineClient) async throws -> MemberTable {
        let members = try await client.members()
        var seated: [String: [Member]] = [:]
        for keyspace in keyspaces {
            seated[keyspace] = try await client.members(seatedIn: keyspace)
        }
        var table = MemberTable(members, seated: seated)
        for state in try await client.memberStates()?.members ?? [] {
            guard let i = table.rows.firstIndex(where: { $0.id == hexadecimal(state.id) }) else {
                continue
            }
            table.rows[i].sickness = state.sickness
            table.rows[i].drained = state.drained ? true : nil
            table.rows[i].standby = state.role == .standby ? true : nil
            table.rows[i].storage = state.role == .storage ? true : nil
            table.rows[i].replaces = state.replaces == 0 ? nil : hexadecimal(state.replaces)
            table.rows[i].quarantined = state.quarantined.isEmpty ? nil : state.quarantined
            for keyspace in keyspaces where state.quarantined.contains(keyspace) {
                table.rows[i].groups[keyspace] = "quarantined"
            }
        }
        return table
    }

    init(_ members: [Member], seated: [String: [Member]]) {
        var all = members
        for member in seated.values.joined() where !all.contains(where: { $0.id == member.id }) {
            all.append(member)
        }
        rows = all.sorted { $0.id < $1.id }.map { member in
            let wanted = members.first { $0.id == member.id }
            var groups: [String: String] = [:]
            for (keyspace, seats) in seated {
                let seat = seats.first { $0.id == member.id }
                groups[keyspace] = Self.state(of: seat, wanted: wanted)
            }
            let status = member.name.isEmpty ? "unstarted" : "started"
            return Row(
                id: hexadecimal(member.id), name: member.name,
                status: wanted == nil ? "leaving" : status, groups: groups,
                peers: member.peerURLs, clients: member.clientURLs)
        }
    }

    private static func state(of seat: Member?, wanted: Member?) -> String {
        guard let seat else { return "absent" }
        guard seat.isLearner else { return "voter" }
        return wanted?.isLearner == false ? "catching up" : "learner"
    }

    func print(_ output: OutputOptions) throws {
        try output.print(
            columns: ["ID", "STATUS", "NAME", "PEERS", "CLIENTS"]
                + Self.keyspaces.map { $0.uppercased() },
            rows: rows.map { row in
                [
                    row.id, row.statusText, row.name, row.peers.joined(separator: ","),
                    row.clients.joined(separator: ","),
                ] + Self.keyspaces.map { row.groups[$0] ?? "absent" }
            }, json: rows)
    }
}
