import MultiRaft

/// What the groups have lost, and what they cannot lose. Groups with the same cause share one finding.
extension Examination {
    private static let repair =
        "Repair or replace the missing members before any other maintenance."

    mutating func checkBuiltInGroups() {
        for groups in facts.builtInGroups.grouped(by: \.unhealthy) {
            let (safety, unhealthy) = (groups[0].safety, groups[0].unhealthy)
            guard !unhealthy.isEmpty, safety.spareVoters <= 0 else { continue }
            let names = groups.map(\.name)
            let subject = names.contains("system") ? "the cluster" : Words.keyspaces(names)
            let isLost = safety.spareVoters < 0
            report(
                isLost ? .critical : .warning, nil,
                "\(safety.healthyCount) of \(safety.voters.count) voters are healthy\(Self.missing(unhealthy)); "
                    + (isLost
                        ? "that is too few for \(subject)" : "one more failure stops \(subject)"),
                action: Self.repair,
                .replaceNode, causedBy: unhealthy.map(\.name))
        }
    }

    mutating func checkKeyspaces() {
        guard let keyspaces = facts.keyspaces.value else {
            return cannotCheck(
                "the list of keyspaces is unavailable: \(facts.keyspaces.reason ?? "")")
        }
        let closed = keyspaces.filter(\.isRestoring).map(\.group.name)
        for restoring in groupsKeyspaces ? [closed] : closed.map({ [$0] }) where !restoring.isEmpty
        {
            report(
                .warning, nil,
                "\(Words.keyspaces(restoring)) "
                    + (restoring.count == 1
                        ? "is being restored, and does" : "are being restored, and do")
                    + " not serve",
                action:
                    "If spinectl backup restore or fhir load has stopped, run it again, or run spinectl backup abort-restore. Moves and repairs of its replicas may wait until then.",
                .recovery, keyspaces: restoring)
        }
        let stuck = (facts.builtInGroups + keyspaces.map(\.group)).filter(\.isStuckInChange).map(
            \.name)
        if !stuck.isEmpty {
            report(
                .critical, nil,
                "a change of replicas has lost its majority in \(Words.keyspaces(stuck))",
                action:
                    "Start the members whose replicas `spinectl keyspace show` shows as joining or leaving.",
                .keyspaces, keyspaces: stuck)
        }
        let parts =
            groupsKeyspaces ? keyspaces.grouped(by: \.group.unhealthy) : keyspaces.map { [$0] }
        for same in parts {
            report(
                .critical, same.filter(\.group.lacksOnlySpace),
                ("takes no writes for lack of space", "take no writes for lack of space"),
                action: "Free space on the full members, or grow their volumes. No data is lost.")
            let stopped = same.filter { !$0.group.safety.isAvailable && !$0.group.lacksOnlySpace }
            report(
                .critical, stopped.filter { $0.group.safety.spareVoters < 0 },
                ("has no majority", "have no majority"),
                action:
                    "Start or repair the missing members. If their data is lost, restore a backup.")
            report(
                .critical, stopped.filter { $0.group.safety.spareVoters >= 0 },
                ("waits for a zone", "wait for a zone"),
                action: "Start the missing members, or run `spinectl zones override`.")
            let degraded = same.filter {
                $0.group.isAvailable && $0.group.safety.healthyCount < replicasExpected(of: $0)
            }
            report(
                .warning, degraded, ("is degraded", "are degraded"),
                action: Self.action(forDegraded: degraded))
        }
    }

    private func replicasExpected(of keyspace: KeyspaceFacts) -> Int {
        keyspace.replicasExpected(
            members: facts.memberListFailure == nil ? facts.members.count : nil)
    }

    /// - Parameter keyspaces: they have the same unhealthy voters.
    private mutating func report(
        _ severity: Finding.Severity, _ keyspaces: [KeyspaceFacts],
        _ state: (one: String, many: String), action: String
    ) {
        guard let unhealthy = keyspaces.first?.group.unhealthy else { return }
        let names = keyspaces.map(\.group.name)
        let counts = keyspaces.map {
            "\($0.group.safety.healthyCount) of \(severity == .critical ? $0.group.voters.count : $0.replicasWanted)"
        }
        report(
            severity, nil,
            "\(Words.keyspaces(names)) \(names.count == 1 ? state.one : state.many) "
                + "(\(Words.either(Set(counts).sorted())) replicas run\(Self.missing(unhealthy)))",
            action: action, .keyspaces, causedBy: unhealthy.map(\.name), keyspaces: names)
    }

    private static func missing(_ voters: [GroupFacts.Voter]) -> String {
        let names = voters.map {
            $0.health == .unreachable ? $0.name : "\($0.name) is \($0.health.rawValue)"
        }
        return names.isEmpty ? "" : "; missing: \(Words.list(names))"
    }

    private static func action(forDegraded keyspaces: [KeyspaceFacts]) -> String {
        let unhealthy = keyspaces.first?.group.unhealthy ?? []
        if unhealthy.isEmpty { return "Add a storage member, unless a replica is joining." }
        if unhealthy.allSatisfy({ $0.health == .behind }) {
            return
                "Wait while the replicas catch up. Otherwise check their members' disks and peer network."
        }
        let withoutSpare = Set(keyspaces.flatMap(\.withoutSpare)).sorted()
        if !withoutSpare.isEmpty {
            return "Autopilot cannot rebuild the replica of \(Words.list(withoutSpare)): "
                + "no other healthy member of the same zone can take it. Add a storage member there."
        }
        let awaited = Set(keyspaces.flatMap(\.awaitingRebuild)).sorted()
        guard !awaited.isEmpty else { return repair }
        return
            "After its delay, autopilot rebuilds the replica of \(Words.list(awaited)); see `spinectl autopilot status`."
    }

    /// - Parameter isZoneDown: that has its own finding, and then every other zone is needed.
    mutating func checkZoneLoss(isZoneDown: Bool) {
        let builtIn = facts.builtInGroups
        let vital = Set(builtIn.flatMap(\.zonesNeededByLayout))
        if !vital.isEmpty {
            report(
                .warning, nil, "losing zone \(Words.either(vital.sorted())) would stop writes",
                action:
                    "Spread the voters so that no zone holds half of them, and require fewer zones than there are.",
                .zones)
        }
        if let reason = facts.keyspaces.reason {
            cannotCheck("the list of keyspaces is unavailable: \(reason)")
        }
        // A keyspace with one replica is not meant to survive any loss.
        let created = (facts.keyspaces.value ?? []).filter {
            $0.replicasWanted > 1 && $0.group.safety.spareVoters >= 0
        }.map(\.group)
        for groups in created.grouped(by: \.zonesNeededByLayout) {
            let (zones, names) = (groups[0].zonesNeededByLayout, groups.map(\.name))
            guard !vital.isSuperset(of: zones) else { continue }
            report(
                .warning, nil,
                "losing zone \(Words.either(zones)) would stop writes to \(Words.keyspaces(names))",
                action:
                    "Add storage members until no zone needs to hold half of the replicas, or change the replica count.",
                .zones, keyspaces: names)
        }
        let exposed = (builtIn + created).filter {
            !$0.unhealthy.isEmpty && !Set($0.neededZones).isSubset(of: $0.zonesNeededByLayout)
        }
        guard !isZoneDown, !exposed.isEmpty else { return }
        let (zones, names) = (Set(exposed.flatMap(\.neededZones)).sorted(), exposed.map(\.name))
        report(
            .warning, nil,
            "while voters are missing, losing zone \(Words.either(zones)) would stop writes to \(Words.keyspaces(names))",
            action: Self.repair,
            .replaceNode,
            causedBy: exposed.flatMap(\.unhealthy).map(\.name), keyspaces: names)
    }
}
