/// Whether the cluster serves, and what it would survive.
extension Examination {
    mutating func checkQuorum() {
        let reachable = facts.members.filter(\.isReachable)
        guard !reachable.isEmpty else { return cannotCheck("no member responded") }
        needsMemberList()
        var failures: [(member: MemberFacts, reason: String)] = []
        var isServing = false
        for member in reachable {
            switch member.readFailure {
            case .success(nil): isServing = true
            case .success(let reason?): failures.append((member, reason))
            case .failure(let error):
                cannotCheck("no read could be tried on \(member.name): \(error.reason)")
            }
        }
        let (up, voters) = (facts.voters.count(where: facts.isUp), facts.voters.count)
        let count = facts.memberListFailure == nil ? "\(up) of \(voters) voters respond" : nil
        guard isServing else {
            guard let first = failures.first else { return }
            if failures.contains(where: { $0.reason.contains("being restored") }) {
                return report(
                    .critical, nil, "an unfinished restore blocks reads and writes",
                    action: "Finish it with `spinectl snapshot restore`, or run `snapshot abort`.",
                    .recovery)
            }
            let detail = [count, "\(first.member.name): \(first.reason)"].compactMap(\.self)
            return report(
                .critical, nil,
                "no quorum confirms a read (\(detail.joined(separator: "; ")))",
                action: count != nil && up < facts.majority
                    ? "Start the stopped voters with their data; \(facts.majority) are needed. "
                        + "If their data is lost, restore a backup."
                    : "Check that a majority of the members run and reach each other's peer ports.",
                .loseQuorum)
        }
        for (member, reason) in failures {
            report(
                .warning, member.name,
                "reads fail on \(member.name) but succeed on other members: \(reason)",
                action: "Check its disk, its log and its connections to the other members.", .alerts
            )
        }
        if let count, up < voters, up == facts.majority {
            report(
                .warning, nil, "\(count); one more failure stops the cluster",
                action: "Restart or replace the missing voters before any other maintenance.",
                .replaceNode)
        }
    }

    mutating func checkKeyspaces() {
        guard let keyspaces = facts.keyspaces.value else {
            return cannotCheck(
                "the list of keyspaces is unavailable: \(facts.keyspaces.reason ?? "")")
        }
        for keyspace in keyspaces {
            if keyspace.isRestoring {
                report(
                    .warning, nil,
                    "keyspace \(keyspace.name) is being restored, and does not serve",
                    action:
                        "If spinectl snapshot restore has stopped, run it again, or run spinectl snapshot abort.",
                    .recovery)
            }
            let running = keyspace.voters - keyspace.missing.count
            let missing =
                keyspace.missing.isEmpty ? "" : "; missing: \(Words.list(keyspace.missing))"
            if running <= keyspace.voters / 2 {
                report(
                    .critical, nil,
                    "keyspace \(keyspace.name) has no majority (\(running) of \(keyspace.voters) replicas run\(missing))",
                    action:
                        "Start the missing members with their data. If it is lost, restore a backup.",
                    .keyspaces)
            } else if running < keyspace.replicasWanted {
                report(
                    .warning, nil,
                    "keyspace \(keyspace.name) is degraded (\(running) of \(keyspace.replicasWanted) replicas run\(missing))",
                    action: Self.action(forDegraded: keyspace), .keyspaces)
            }
        }
    }

    private static func action(forDegraded keyspace: KeyspaceFacts) -> String {
        if keyspace.missing.isEmpty { return "Add a storage member, unless a replica is joining." }
        let start = "Start or replace the missing members."
        if !keyspace.withoutSpare.isEmpty {
            return
                "\(start) Autopilot cannot rebuild the replica of \(Words.list(keyspace.withoutSpare)): "
                + "no other running member of the same zone can take it. Add a storage member there."
        }
        guard !keyspace.awaitingRebuild.isEmpty else { return start }
        return
            "\(start) Otherwise autopilot rebuilds the replica of \(Words.list(keyspace.awaitingRebuild)) "
            + "after its delay, if a member of the same zone has the free space."
    }

    mutating func checkMembers() {
        let isAnyReachable = facts.members.contains(where: \.isReachable)
        for (endpoint, reason) in facts.strayEndpoints {
            report(
                isAnyReachable ? .warning : .critical, nil, "endpoint \(endpoint): \(reason)",
                action: "Check that spined runs there, and the endpoints and TLS options you gave.",
                isAnyReachable ? .install : .loseQuorum)
        }
        guard isAnyReachable else { return cannotCheck("no member responded") }
        needsMemberList()
        for member in facts.members {
            let name = member.name
            if let reason = member.endpoint.reason, facts.isUp(member) {
                report(
                    .warning, name,
                    "\(name) responds to other members, but not to this machine: \(reason)",
                    action: "Check its --advertise-client-urls, certificate and firewall, "
                        + "or add its address to --endpoints.", .install)
            } else if let reason = member.endpoint.reason {
                report(
                    member.isLearner ? .warning : .critical, name,
                    "\(name) is unreachable: \(reason)",
                    action: "Start it. If its host or disk is lost, replace it.", .replaceNode)
            }
            if member.metrics.value?.value("spine_member_drained") == 1 {
                report(
                    .warning, name, "\(name) is drained, so it leads no keyspace",
                    action: "End the drain when its maintenance is over.", .membership)
            }
        }
    }

    mutating func checkZones() {
        needsMemberList()
        guard facts.memberListFailure == nil else { return }
        guard let state = facts.zones.value else {
            return cannotCheck("the zones are unavailable: \(facts.zones.reason ?? "")")
        }
        if state.isOverridden {
            report(
                .warning, nil, "the zone rule is overridden, so writes may exist in one zone only",
                action: "Run `spinectl zones restore` once the lost zone has caught up.", .loseZone)
        } else if state.isWaiting {
            report(
                .critical, nil, "writes wait until they reach \(state.required) zones",
                action: "Start the missing members, or run `spinectl zones override`.", .loseZone)
        }
        func zone(_ member: MemberFacts) -> String { state.zones[member.id] ?? "" }
        let unplaced = facts.voters.filter { zone($0).isEmpty }.map(\.name)
        guard unplaced.isEmpty else {
            return report(
                .warning, nil, "voters have no zone: \(Words.list(unplaced))",
                action: "Start each member with --zone, in three zones.", .zones)
        }
        let zones = Set(facts.voters.map(zone)).sorted()
        guard zones.count > 1 else {
            return report(
                .warning, nil,
                "all voters are in zone \(Words.list(zones)); losing it loses the data",
                action: "Spread the voters over three zones.", .zones)
        }
        /// The zones without which these voters cannot commit.
        func vital(_ voters: [MemberFacts]) -> [String] {
            zones.filter { [majority = facts.majority] lost in
                let rest = voters.filter { zone($0) != lost }
                return rest.count < majority || Set(rest.map(zone)).count < state.required
            }
        }
        let up = facts.voters.filter(facts.isUp)
        let down = zones.filter { name in !up.contains { zone($0) == name } }
        if !down.isEmpty {
            report(
                .warning, nil, "no voter responds in zone \(Words.list(down))",
                action: "Bring the zone back, or replace its members.", .loseZone)
        }
        if !vital(facts.voters).isEmpty {
            report(
                .warning, nil,
                "losing zone \(vital(facts.voters).joined(separator: " or ")) would stop writes",
                action: "Spread the voters so that no zone holds half of them, "
                    + "and require fewer zones than there are.", .zones)
        } else if down.isEmpty, !vital(up).isEmpty {
            report(
                .warning, nil,
                "while voters are down, losing zone \(vital(up).joined(separator: " or ")) "
                    + "would stop writes",
                action: "Restart or replace the missing voters.", .replaceNode)
        }
    }

    mutating func checkVersions() {
        var names: [Double: [String]] = [:]
        for (member, metrics) in scrapedMembers() {
            // Release 0.1.0 has no such metric, and supports level 1.
            let level = member.supportedLevel ?? metrics.value("spine_cluster_level_supported") ?? 1
            names[level, default: []].append(member.name)
        }
        let mixed = names.sorted { $0.key < $1.key }.map {
            "level \(Words.whole($0.key)): \(Words.list($0.value))"
        }
        if mixed.count > 1 {
            report(
                .warning, nil, "members run different versions (\(mixed.joined(separator: "; ")))",
                action: "Finish the rolling upgrade, or roll it back.", .upgrades)
        }
        switch facts.isUpgradeHeld {
        case .success(false): break
        case .success(true):
            report(
                .warning, nil, "an upgrade is held, so new features stay off",
                action: "Run `spinectl upgrade finalize` once you will not roll back.", .upgrades)
        case .failure(let error): cannotCheck("the upgrade status is unavailable: \(error.reason)")
        }
    }
}
