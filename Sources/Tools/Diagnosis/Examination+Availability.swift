import MultiRaft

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
        let responding = facts.respondingVoters.safety
        let (up, voters) = (responding.healthyCount, responding.voters.count)
        let count = facts.memberListFailure == nil ? "\(up) of \(voters) voters respond" : nil
        guard isServing else {
            guard let first = failures.first else { return }
            if failures.contains(where: \.member.isRestoring) {
                // A standby is meant to be closed, and a member reports that only after a quorum has confirmed the read.
                if facts.scrapes.contains(where: { $0.value("spine_standby") == 1 }) {
                    return count == nil ? () : checkBuiltInGroups()
                }
                return report(
                    .critical, nil, "an unfinished restore blocks reads and writes",
                    action:
                        "Finish it with `spinectl backup restore`, or run `backup abort-restore`. New members may wait until then.",
                    .recovery)
            }
            let detail = [count, "\(first.member.name): \(first.reason)"].compactMap(\.self)
            return report(
                .critical, nil,
                "no quorum confirms a read (\(detail.joined(separator: "; ")))",
                action: count != nil && responding.spareVoters < 0
                    ? "Start the stopped voters with their data; \(responding.majority) are needed. "
                        + "If their data is lost, restore a backup."
                    : "Check that a majority of the members run and reach each other's peer ports.",
                .loseQuorum)
        }
        for (member, reason) in failures {
            report(
                .warning, member.name,
                "reads fail on \(member.name) but succeed on other members: \(reason)",
                action: "Check its disk, its log and its connections to the other members.",
                .alerts, causedBy: [member.name]
            )
        }
        if count != nil { checkBuiltInGroups() }
    }

    private mutating func checkSickness(of member: MemberFacts) {
        let own = member.metrics.value?.raised("spine_member_sick", by: "cause").first
        // Between its starts, only the other members know of a crash loop.
        let labels = ["server_id": String(member.id, radix: 16), "health": "looping"]
        let isLooping =
            !member.isReachable
            && facts.scrapes.contains { $0.value("spine_member_health", labels) == 1 }
        let (cause, action, runbook): (String, String, Runbook)
        switch isLooping ? .looping : own.flatMap(ReplicaHealth.init(rawValue:)) ?? member.health {
        case .full:
            (cause, runbook) = ("its disk is full", .space)
            action = "Grow its volume, or drain or replace it."
        case .hung:
            (cause, runbook) = ("its disk hangs", .stalls)
            action = "Check its disk. If it does not recover, replace the member."
        case .slow:
            (cause, runbook) = ("its disk is much slower than the other members'", .stalls)
            action = "Check its volume's latency and its IOPS and throughput limits, or replace it."
        case .looping:
            (cause, runbook) = ("it is in a crash loop", .stalls)
            action = "Find the cause in its log and the kernel's, or replace it."
        default: return
        }
        report(
            .critical, member.name, "\(member.name) is sick: \(cause)", action: action, runbook,
            causedBy: [member.name])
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
            checkSickness(of: member)
            if member.health == .hung {
                // It refuses logins, so its silence is no further fault.
            } else if let reason = member.endpoint.reason, facts.isUp(member) {
                report(
                    .warning, name,
                    "\(name) responds to other members, but not to this machine: \(reason)",
                    action: "Check its --advertise-client-urls, certificate and firewall, "
                        + "or add its address to --endpoints.", .install)
            } else if let reason = member.endpoint.reason {
                report(
                    member.isLearner ? .warning : .critical, name,
                    "\(name) is unreachable: \(reason)",
                    action: "Start it. If its host or disk is lost, replace it.", .replaceNode,
                    causedBy: [name])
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
        let up = facts.voters.filter(facts.isUp)
        let down = zones.filter { name in !up.contains { zone($0) == name } }
        if !down.isEmpty {
            report(
                .warning, nil, "no voter responds in zone \(Words.list(down))",
                action: "Bring the zone back, or replace its members.", .loseZone,
                causedBy: facts.voters.filter { down.contains(zone($0)) }.map(\.name))
        }
        checkZoneLoss(isZoneDown: !down.isEmpty)
    }

    mutating func checkVersions() {
        var names: [Double: [String]] = [:]
        for (member, metrics) in scrapedMembers() {
            guard
                let level = member.supportedLevel ?? metrics.value("spine_cluster_level_supported")
            else {
                cannotCheck("\(member.name) does not report the level that it supports")
                continue
            }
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
