import SpineClient

/// Zones as people read them: who stands where, and in a sentence or two what that is good for.
struct ZoneTable {
    private struct Row: Encodable {
        /// Empty: where its members were not told.
        var zone: String
        var members: [String]
        /// Voters among them that answer.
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
    }

    private let zones: ClusterZones
    private let rows: [Row]

    init(_ zones: ClusterZones) {
        self.zones = zones
        func names(_ members: [ClusterZones.Member]) -> [String] {
            members.map { $0.name.isEmpty ? hexadecimal($0.id) : $0.name }.sorted()
        }
        rows = Set(zones.members.map(\.zone)).sorted().map { zone in
            let members = zones.members.filter { $0.zone == zone }
            return Row(
                zone: zone, members: names(members), answering: names(members.filter(\.answers)))
        }
    }

    /// Zones whose voters answer.
    private var answering: Int { rows.count { !$0.zone.isEmpty && !$0.answering.isEmpty } }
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
        sentences.append(
            zones.assured > 1
                ? "Acknowledged writes survive the loss of any one zone."
                : "Acknowledged writes may be lost with one zone.")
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
                assured: zones.assured), inSnakeCase: true)
    }
}
