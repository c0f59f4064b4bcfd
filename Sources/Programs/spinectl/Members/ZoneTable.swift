import Diagnosis
import Surveys
import WireProtocol
import SpineClient

/// Zones as people read them: who stands where, and in a sentence or two what that is good for.
struct ZoneTable {
    private struct Row: Encodable {
        /// Empty: where its members were not told.
        var zone: String
        var members: [String]
        /// Those that respond, voters or not.
        var answering: [String]
    }

    private struct Answer: Encodable {
        var zones: [Row]
        /// 0: the members' zones decide.
        var wanted: Int
        var inForce: Int
        var met: Bool
        var overridden: Bool
        var preferred: String
        var assured: Int
        /// Absent if the server does not list its groups.
        var safety: LossSummary?
    }

    private let zones: ClusterZones
    private let rows: [Row]
    private let groups: [GroupFacts]

    /// A change of the zone rule has been made by now, so a failure here is only a warning.
    static func read(_ zones: ClusterZones, _ client: SpineClient) async -> ZoneTable {
        do {
            let states = try await client.memberStates()
            return ZoneTable(
                zones, reachable: states?.members.filter(\.reachable).map(\.id) ?? [],
                groups: states?.groupFacts ?? [])
        } catch {
            complain("warning: only the voters were checked: \(error.message)")
            return ZoneTable(zones, reachable: [], groups: [])
        }
    }

    private init(_ zones: ClusterZones, reachable: [UInt64], groups: [GroupFacts]) {
        (self.zones, self.groups) = (zones, groups)
        func names(_ members: [ClusterZones.Member]) -> [String] {
            members.map { $0.name.isEmpty ? hexadecimal($0.id) : $0.name }.sorted()
        }
        rows = Set(zones.members.map(\.zone)).sorted().map { zone in
            let members = zones.members.filter { $0.zone == zone }
            return Row(
                zone: zone, members: names(members),
                answering: names(
                    members.filter { $0.isLearner ? reachable.contains($0.id) : $0.answers }))
        }
    }

    /// Zones whose voters answer.
    private var answering: Int {
        Set(zones.members.filter(\.answers).map(\.zone)).subtracting([""]).count
    }
    private var safety: LossSummary? { groups.isEmpty ? nil : LossSummary(groups) }
    private var isMet: Bool { zones.inForce < 2 || answering >= zones.inForce }

    private var sentences: [String] {
        var sentences: [String] = []
        let reason = zones.wanted == nil ? "based on the voters' zones" : "as configured"
        if zones.inForce > 1 {
            sentences.append("A write must reach \(zones.inForce) zones, \(reason).")
        } else {
            sentences.append("A write must reach a majority in any zones, \(reason).")
        }
        if zones.isOverridden {
            sentences.append(
                "OVERRIDDEN: writes do not wait for the zone rule. End the override with: spinectl zones restore"
            )
        } else if zones.isWaiting {
            sentences.append(
                "WRITES WAIT: only \(answering) of the zones have a responding voter. Start "
                    + "the other voters; if their zone is lost, run: spinectl zones override")
        }
        let confined = groups.filter { Set($0.voters.map(\.zone)).count == 1 }.map(\.name)
        let exception = confined.isEmpty ? "" : ", except in \(Words.keyspaces(confined))"
        sentences.append(
            zones.assured > 1
                ? "Acknowledged writes survive the loss of any one zone\(exception)."
                : "Acknowledged writes may be lost with one zone.")
        sentences +=
            safety?.sentences(hasZones: rows.contains { !$0.zone.isEmpty }).map(escaped) ?? []
        if let preferred = zones.preferred {
            sentences.append("Members in \(preferred) are preferred as leaders.")
        }
        return sentences
    }

    func print(_ output: OutputOptions) throws {
        try output.print(
            columns: ["ZONE", "MEMBERS", "ANSWERING"],
            rows: rows.map { row in
                [
                    row.zone.isEmpty ? "(no zone)" : row.zone,
                    row.members.joined(separator: ","), row.answering.joined(separator: ","),
                ]
            } + sentences.map { [$0] },
            json: Answer(
                zones: rows, wanted: zones.wanted ?? 0, inForce: zones.inForce, met: isMet,
                overridden: zones.isOverridden, preferred: zones.preferred ?? "",
                assured: zones.assured, safety: safety), inSnakeCase: true)
    }
}
