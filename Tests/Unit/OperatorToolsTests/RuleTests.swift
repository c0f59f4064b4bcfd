import MultiRaft
import Diagnosis
import Foundation
import Testing

/// Each test breaks one thing in a healthy cluster, and lists all findings.
@Suite struct RuleTests {
    private static let now = 2_000_000_000.0
    private static let sync = "etcd_disk_wal_fsync_duration_seconds"
    private static let applied = #"etcd_server_proposals_applied_total{keyspace="default"}"#
    private static let committed = #"etcd_server_proposals_committed_total{keyspace="default"}"#
    private static let expiry = #"spine_certificate_expiry_timestamp_seconds{use="peer"}"#

    private func metrics(_ changes: [String: Double?] = [:]) throws -> MetricSet {
        var values: [String: Double] = [
            Self.applied: 100, Self.committed: 100, "spine_groups_quarantined": 0,
            "\(Self.sync)_count": 1_000, "\(Self.sync)_bucket{le=\"0.128\"}": 1_000,
            "spine_disk_free_bytes": 50e9, "spine_disk_total_bytes": 100e9,
            Self.expiry: Self.now + 22 * 86_400, "spine_auth_enabled": 1,
            "spine_cluster_level_supported": 6,
        ]
        for id in 1...5 { values["spine_clock_offset_seconds{server_id=\"\(id)\"}"] = 0.001 }
        for (name, value) in changes { values[name] = value }
        return try MetricSet(parsing: values.map { "\($0.key) \($0.value)\n" }.joined())
    }

    /// - Parameter down: the numbers of members that respond to nobody.
    private func cluster(zones: [String] = ["a", "b", "c"], down: Set<Int> = []) throws
        -> ClusterFacts
    {
        var (facts, placement, backup) = (ClusterFacts(now: Self.now), ZoneFacts(), BackupFacts())
        for (number, zone) in zip(1..., zones) {
            var member = MemberFacts(id: UInt64(number), name: "n\(number)")
            (member.clientURLs, member.peerURLs) = (["https://c:1"], ["https://p:1"])
            if !down.contains(number) {
                (member.endpoint, member.readFailure) = (.success("https://c:1"), .success(nil))
                (member.earlierMetrics, member.metrics) = (try metrics(), .success(try metrics()))
            }
            facts.members.append(member)
            placement.zones[member.id] = zone
        }
        (backup.isEnabled, backup.pointAgeSeconds, backup.archiveAgeSeconds) = (true, 3_600, 5)
        (backup.fullEverySeconds, backup.archiveIntervalSeconds) = (86_400, 5)
        (facts.zones, facts.backup) = (.success(placement), .success(backup))
        (facts.isUpgradeHeld, facts.keyspaces) = (.success(false), .success([]))
        return facts
    }

    private func found(_ facts: ClusterFacts) -> [String] {
        Report(facts).findings.map {
            "\($0.severity.rawValue) \($0.check.rawValue) \($0.member ?? "-") \($0.runbook.rawValue)"
        }
    }

    @Test func aHealthyClusterPassesEveryCheck() throws {
        let report = Report(try cluster())
        #expect(report.healthy)
        #expect(report.checks.map(\.status) == Check.allCases.map { _ in .passed })
    }

    private static let metricCases: [([String: Double?], String?)] = [
        (["spine_groups_quarantined": 1], "critical replicas n2 replace-node"),
        (["spine_groups_missing_restored_rows": 1], "warning replicas n2 recovery"),
        ([#"spine_state_untrusted{keyspace="fhir"}"#: 1], "critical replicas n2 integrity"),
        ([#"spine_setting_disagrees{setting="eps-base"}"#: 1], "critical members n2 install"),
        ([#"spine_setting_disagrees{setting="encryption"}"#: 1], "critical members n2 encryption"),
        ([#"spine_setting_risky{risk="a, b"}"#: 1], "warning members - install"),
        (["spine_eps_signatures_enforced": 0], nil),
        (
            ["spine_eps_has_prescriptions": 1, "spine_sandbox": 0],
            "critical authentication - signatures"
        ),
        (["spine_eps_configured": 1, "spine_sandbox": 0], "warning authentication - signatures"),
        (
            [
                "spine_eps_configured": 1, "spine_sandbox": 0,
                "spine_eps_authority_expiry_timestamp_seconds": now * 2,
            ], nil
        ),
        (
            [
                "spine_eps_signatures_enforced": 0,
                #"spine_eps_signature_checks_total{result="unverified"}"#: 1,
            ], "warning authentication - signatures"
        ),
        (["spine_eps_revocation_store_failing": 1], "warning certificates n2 signatures"),
        (
            [#"spine_eps_revocation_scope_uncovered{authority="a",scope="people"}"#: 1],
            "critical certificates n2 signatures"
        ),
        (["spine_eps_revocation_lists_failing": 1], "critical certificates n2 signatures"),
        (
            ["spine_eps_authority_expiry_timestamp_seconds": now],
            "critical certificates - signatures"
        ),
        (
            ["spine_eps_revocation_list_expiry_timestamp_seconds": 0],
            "warning certificates n2 signatures"
        ),
        (["spine_fhir_faulty_search_parameters": 1], "warning keyspaces - upgrades"),
        (
            [
                #"spine_fhir_flawed_resource{keyspace="fhir",type="Flag",revision="7",cause="damaged"}"#:
                    1
            ], "warning keyspaces - integrity"
        ),
        ([#"spine_fhir_closed_copy{base="fhir"}"#: 1], "warning keyspaces - mirror"),
        (["spine_fhir_unverified_indexes": 1], "warning keyspaces - recovery"),
        (["spine_fhir_repaired_index_entries": 2], "critical keyspaces - recovery"),
        ([#"spine_ods_list_state{state="outdated"}"#: 1], "warning keyspaces - ods"),
        ([#"spine_ods_list_state{state="complete"}"#: 1], nil),
        ([#"spine_eps_exceptions{kind="stranded"}"#: 2], "warning keyspaces - eps-exceptions"),
        ([#"spine_eps_exceptions{kind="not-nominated"}"#: 2], nil),
        (["spine_eps_exceptions_lag_seconds": 301], "critical keyspaces n2 eps-exceptions"),
        (["spine_eps_exceptions_lag_seconds": 20], nil),
        (["spine_terminology_problems": 1], "critical keyspaces n2 terminology"),
        (
            ["spine_terminology_problems": 1, "spine_terminology_release": 1],
            "warning keyspaces n2 terminology"
        ),
        (["spine_terminology_problems": 0], nil),
        (["spine_keyspaces_not_restored": 1], "warning keyspaces - recovery"),
        (
            [#"spine_transaction_in_doubt_seconds{keyspace="a.2",decider="a.1"}"#: 9],
            "critical keyspaces - alerts"
        ),
        (
            [#"spine_transactions_contradicted{keyspace="a.2",decider="a.1"}"#: 1],
            "critical keyspaces - alerts"
        ),
        ([applied: 99], "warning lag n2 stalls"),
        ([applied: 100, committed: 9_000], nil),
        (["spine_groups_log_stalled": 1], "critical disk-latency n2 stalls"),
        (["\(sync)_count": 1_010], nil),
        (["\(sync)_count": 1_011], "warning disk-latency n2 stalls"),
        (["\(sync)_count": 10, "\(sync)_bucket{le=\"0.128\"}": 6], nil),
        (["spine_disk_free_bytes": 10e9], nil),
        (["spine_disk_free_bytes": 9e9], "warning disk-space n2 space"),
        (["spine_disk_free_bytes": 4e9], "critical disk-space n2 space"),
        ([expiry: now + 20 * 86_400], "warning certificates n2 rotate"),
        ([expiry: now + 2 * 86_400], "critical certificates n2 rotate"),
        ([expiry: -1e300], "critical certificates n2 rotate"),
        (["spine_auth_enabled": 0], "critical authentication - security"),
        (["spine_insecure": 1, "spine_sandbox": 0], "warning authentication - tls"),
        (["spine_insecure": 0, "spine_sandbox": 1], "warning authentication - install"),
        (["spine_insecure": 0, "spine_sandbox": 0], nil),
        ([#"spine_audit_fhir_bases{audited="false"}"#: 2], nil),
        (
            [
                #"spine_audit_fhir_bases{audited="true"}"#: 1,
                #"spine_audit_fhir_bases{audited="false"}"#: 1,
            ], "warning authentication - audit"
        ),
        (["spine_auth_record_policy_enforced": 1], nil),
        (["spine_auth_record_policy_enforced": 0], "warning authentication - upgrades"),
        (
            ["spine_auth_record_policy_enforced": 0, "spine_auth_enabled": 0],
            "critical authentication - security"
        ),
        (["spine_audit_repaired_records_total": 1], "warning authentication n2 audit"),
        (["spine_audit_copy_failing": 1], "warning authentication n2 audit"),
        ([#"spine_member_sick{cause="full"}"#: 1], "critical members n2 space"),
        ([#"spine_member_sick{cause="hung"}"#: 1], "critical members n2 stalls"),
        ([#"spine_member_sick{cause="slow"}"#: 1], "critical members n2 stalls"),
        ([#"spine_member_sick{cause="full"}"#: 1, applied: 99], "critical members n2 space"),
        (["spine_member_drained": 1], "warning members n2 membership"),
        (["spine_cluster_level_supported": 5], "warning versions - upgrades"),
        (
            [#"etcd_debugging_server_alarms{server_id="3",alarm_type="NOSPACE"}"#: 1],
            "critical alarms n3 space"
        ),
        (
            [#"etcd_debugging_server_alarms{server_id="3",alarm_type="CLOCK"}"#: 1],
            "critical clocks n3 clocks"
        ),
        ([#"spine_clock_offset_seconds{server_id="1"}"#: 0.4], nil),
    ]

    private static let hits = #"spine_rocksdb_cache_hits_total{kind="index"}"#
    private static let misses = #"spine_rocksdb_cache_misses_total{kind="filter"}"#
    private static let stalled = "spine_rocksdb_write_stall_seconds_total"
    private static let started = "process_start_time_seconds"

    private static let engineCases: [([String: Double?], String?)] = [
        ([hits: 400_000, misses: 100_000], nil),
        ([hits: 390_000, misses: 100_000], "warning cache n2 stalls"),
        ([hits: 0, misses: 49_000], nil),
        ([#"spine_rocksdb_cache_misses_total{kind="data"}"#: 1e9], nil),
        (
            [stalled: 0, "spine_rocksdb_pending_compaction_bytes": 9e9],
            "warning write-stalls n2 stalls"
        ),
        ([stalled: 0, "spine_rocksdb_write_stalled": 1], "warning write-stalls n2 stalls"),
        ([stalled: 30, started: now - 3_600], nil),
        ([stalled: 40, started: now - 3_600], "warning write-stalls n2 stalls"),
    ]

    @Test func aPoolIsJudgedByItsShareOfTheCheck() throws {
        let read = #"spine_pool_saturated_seconds_total{pool="read"}"#
        let scan = #"spine_pool_saturated_seconds_total{pool="scan"}"#
        let apply = #"spine_thread_busy_seconds_total{pool="apply",thread="1"}"#
        let cases: [(String, Double, Double, Bool)] = [
            (read, 100, 106, true), (read, 100, 104, false), (read, 10, 20, false),
            (apply, 100, 109.5, true), (apply, 100, 108, false), (scan, 100, 110, false),
        ]
        for (series, before, after, warns) in cases {
            var facts = try cluster()
            let uptime = "spine_uptime_seconds"
            facts.members[0].earlierMetrics = try metrics([series: before, uptime: 500])
            facts.members[0].metrics = .success(try metrics([series: after, uptime: 510]))
            let expected: [String] = warns ? ["warning pools n1 overload"] : []
            #expect(found(facts) == expected, "\(series) \(after)")
        }
    }

    @Test func aGoodPastDoesNotHideTheEnginesPresent() throws {
        var facts = try cluster()
        facts.members[0].earlierMetrics = try metrics([
            Self.hits: 1e9, Self.misses: 1e6, Self.stalled: 1,
        ])
        facts.members[0].metrics = .success(
            try metrics([Self.hits: 1e9, Self.misses: 1.1e6, Self.stalled: 1.5]))
        #expect(found(facts) == ["warning cache n1 stalls", "warning write-stalls n1 stalls"])
    }

    @Test(arguments: metricCases + engineCases)
    func aMetricOfOneMember(changes: [String: Double?], expected: String?) throws {
        var facts = try cluster()
        facts.members[1].metrics = .success(try metrics(changes))
        #expect(found(facts) == (expected.map { [$0] } ?? []))
    }

    @Test(arguments: [
        ("spine_disk_free_bytes", Check.diskSpace), (expiry, .certificates), (applied, .lag),
        ("\(sync)_count", .diskLatency), ("spine_groups_quarantined", .replicas),
        ("spine_cluster_level_supported", .versions),
    ])
    func aMissingMetricIsNotAPass(metric: String, check: Check) throws {
        var facts = try cluster()
        facts.members[0].metrics = .success(try metrics([metric: nil]))
        let report = Report(facts)
        #expect(report.checks.filter { $0.status == .incomplete }.map(\.name) == [check])
        #expect(!report.healthy && report.findings.isEmpty)
        #expect(Report(facts, skipping: [check]).healthy)
    }

    @Test func aDiskThatHasBecomeFastIsNotReported() throws {
        var facts = try cluster()
        facts.members[0].earlierMetrics = try metrics(["\(Self.sync)_count": 1_500])
        facts.members[0].metrics = .success(
            try metrics(["\(Self.sync)_count": 1_700, "\(Self.sync)_bucket{le=\"0.128\"}": 1_200]))
        #expect(found(facts) == [])
    }

    @Test(arguments: [
        (["a", "a", "a"], "all voters are in zone a"), (["a"], "all voters are in zone a"),
        (["a", "a", "b"], "losing zone a would"), (["a", "b"], "losing zone a or b would"),
        (["a", "a", "b", "c"], "losing zone a would"), (["a", "", "c"], "voters have no zone: n2"),
    ])
    func aLayoutThatNeedsOneZone(zones: [String], summary: String) throws {
        let findings = Report(try cluster(zones: zones)).findings
        #expect(findings.map { $0.summary.hasPrefix(summary) } == [true], "\(findings)")
    }

    @Test func learnersAndTheZoneRuleCount() throws {
        var facts = try cluster(zones: ["a", "a", "b", "c"])
        facts.members[0].isLearner = true
        #expect(found(facts) == [])
        var zones = try facts.zones.get()
        zones.required = 3
        facts.zones = .success(zones)
        #expect(found(facts) == ["warning zones - zones"])
        zones.isOverridden = true
        facts.zones = .success(zones)
        #expect(found(facts) == ["warning zones - lose-zone"])
    }

    @Test func aLostMember() throws {
        var facts = try cluster(down: [3])
        let lost = "critical members n3 replace-node"
        #expect(
            found(facts) == [lost, "warning quorum - replace-node", "warning zones - lose-zone"])
        #expect(Report(facts).gaps.contains { $0.check == .diskSpace })
        #expect(
            found(try cluster(zones: ["a", "b", "c", "c", "a"], down: [3])) == [
                lost, "warning zones - replace-node",
            ])
        var zones = try facts.zones.get()
        zones.responding = [1, 2, 3]
        facts.zones = .success(zones)
        #expect(found(facts) == ["warning members n3 install"])
        facts.members[2].health = .hung
        #expect(found(facts).filter { $0.contains("members") } == ["critical members n3 stalls"])
    }

    @Test func failingReads() throws {
        var facts = try cluster()
        facts.members[0].readFailure = .success("no leader")
        #expect(found(facts) == ["warning quorum n1 alerts"])
        for index in 1...2 { facts.members[index].readFailure = .success("no leader") }
        #expect(found(facts) == ["critical quorum - lose-quorum"])
        facts.members[0].readFailure = .success("a keyspace is being restored")
        facts.members[0].isRestoring = true
        #expect(found(facts) == ["critical quorum - recovery"])
    }

    @Test(
        arguments: [
            (3, 3, 0, nil), (3, 3, 1, "warning"), (3, 3, 2, "critical"), (1, 1, 1, "critical"),
            (3, 2, 0, "warning"),
            (3, 2, 1, "critical"), (5, 5, 2, "warning"),
        ] as [(Int, Int, Int, String?)])
    func aKeyspaceIsJudgedByItsOwnReplicas(
        wanted: Int, voters: Int, missing: Int, severity: String?
    ) throws {
        var facts = try cluster()
        let group = group("people.2", String("abcde".prefix(voters)), down: 0..<missing)
        facts.keyspaces = .success([KeyspaceFacts(group, replicasWanted: wanted)])
        #expect(
            found(facts).filter { !$0.contains("zones") }
                == (severity.map { ["\($0) keyspaces - keyspaces"] } ?? []))
    }

    @Test(
        arguments: [
            ("terminology", ["a"], false), ("audit_1", ["a"], false), ("people", ["a"], true),
            ("terminology", ["a", "b", "c"], true),
        ] as [(String, [String], Bool)])
    func aKeyspaceOfTheProductLacksNothingOnASoleMember(
        name: String, zones: [String], isDegraded: Bool
    ) throws {
        var facts = try cluster(zones: zones)
        facts.keyspaces = .success([KeyspaceFacts(group(name, "a"), replicasWanted: 3)])
        #expect(found(facts).contains("warning keyspaces - keyspaces") == isDegraded)
    }

    @Test func aStandbysLagComesFromTheMetricsIfTheStatusLacksIt() throws {
        var facts = try cluster()
        facts.backup = .success(BackupFacts())
        let lagging: [String: Double?] = [
            "spine_backup_enabled": 0, "spine_standby": 1, "spine_standby_lag_seconds": 86_400,
        ]
        facts.members[1].metrics = .success(try metrics(lagging))
        #expect(found(facts).contains { $0.hasPrefix("critical") && $0.hasSuffix("standby") })
    }

    /// On n1, n2 and so on, each in the zone of one letter.
    private func group(
        _ name: String, _ zones: String, down: Range<Int> = 0..<0,
        as health: ReplicaHealth = .unreachable
    ) -> GroupFacts {
        let voters = zones.enumerated().map {
            GroupFacts.Voter("n\($0 + 1)", zone: "\($1)", down.contains($0) ? health : .healthy)
        }
        return GroupFacts(name, voters: voters, zonesMin: nil)
    }

    @Test func theRemedyFitsTheCauseOfAStop() throws {
        var facts = try cluster()
        var backup = try facts.backup.get()
        backup.alarm = "stalled"
        facts.backup = .success(backup)
        let groups = [
            group("full", "abc", down: 0..<2, as: .full), group("lost", "a", down: 0..<1),
        ]
        facts.keyspaces = .success(groups.map { KeyspaceFacts($0, replicasWanted: 3) })
        #expect(
            Report(facts).findings.map { String($0.action.prefix { !",.;".contains($0) }) }.sorted()
                == [
                    "Free space on the full members", "Start or repair the missing members",
                    "The archive waits for a majority of keyspace lost",
                ])
    }

    @Test func aKeyspaceThatNeedsOneZone() throws {
        var facts = try cluster()
        let groups = [group("five", "abcaa"), group("even", "abcab"), group("one", "b")]
        facts.keyspaces = .success(
            groups.map { KeyspaceFacts($0, replicasWanted: $0.voters.count) })
        #expect(
            Report(facts).findings.map(\.summary) == [
                "losing zone a would stop writes to keyspace five"
            ])
        #expect(
            LossSummary(groups).sentences(hasZones: true) == [
                "Losing zone a would stop writes to keyspace five.",
                "Losing zone b would stop writes to keyspace one.",
                "Losing member n1 would stop writes to keyspace one.",
            ])
        facts.keyspaces = .success([
            KeyspaceFacts(group("five", "abcaa", down: 1..<3), replicasWanted: 5)
        ])
        #expect(Report(facts).findings[0].summary.hasPrefix("keyspace five waits for a zone"))
    }

    @Test func oneLostMemberOfADevelopmentClusterFitsOnAScreen() throws {
        var facts = try cluster(down: [1])
        facts.backup = .success(BackupFacts())
        facts.members[1].metrics = .success(try metrics(["spine_auth_enabled": 0]))
        (facts.members[1].clientURLs, facts.members[1].peerURLs) = (["http://c:1"], ["http://p:1"])
        facts.keyspaces = .success(
            (1...256).map {
                KeyspaceFacts(group("fhir-gp.\($0)", "abc", down: 0..<1), replicasWanted: 3)
            })
        let report = Report(facts)
        #expect(
            report.lines.count <= 30 && report.lines.allSatisfy { $0.count < 200 },
            "\(report.lines)")
        #expect(report.findings.compactMap(\.keyspaces?.count) == [256])
        let json = String(decoding: try JSONEncoder().encode(report), as: UTF8.self)
        #expect(
            json.contains("keyspace fhir-gp.200 is degraded (2 of 3 replicas run; missing: n1)"))
        #expect(
            report.findings.filter { $0.causes == ["n1"] }.map(\.check) == [
                .members, .quorum, .zones, .keyspaces,
            ])
    }

    @Test(arguments: [
        (ReplicaHealth.full, "its disk is full"), (.hung, "its disk hangs"),
        (.looping, "it is in a crash loop"),
        (.slow, "its disk is much slower than the other members'"),
    ])
    func aSickMemberRespondsButDoesNotCount(health: ReplicaHealth, cause: String) throws {
        var facts = try cluster()
        facts.members[0].health = health
        facts.reportedBuiltInGroups = [group("system", "abc", down: 0..<1, as: health)]
        #expect(Report(facts).lines[0] == "CRITICAL members: n1 is sick: \(cause)")
        #expect(
            found(facts).dropFirst() == [
                "warning quorum - replace-node", "warning zones - replace-node",
            ])
        facts.reportedBuiltInGroups = [group("system", "abc", down: 0..<2, as: health)]
        #expect(found(facts).first == "critical quorum - replace-node")
    }

    @Test func aCrashLoopIsNamedBetweenStarts() throws {
        var facts = try cluster(down: [3])
        facts.members[0].metrics = .success(
            try metrics([#"spine_member_health{server_id="3",health="looping"}"#: 1]))
        #expect(Report(facts).findings[0].summary == "n3 is sick: it is in a crash loop")
    }

    @Test func theServersVerdictOnAChangeStands() throws {
        var (facts, stuck) = (try cluster(), group("one", "a"))
        stuck.isAvailable = false
        facts.keyspaces = .success([KeyspaceFacts(stuck, replicasWanted: 1)])
        #expect(found(facts) == ["critical keyspaces - keyspaces"])
        #expect(LossSummary([stuck]).unavailable == ["one"])
    }

    @Test func healingShowsItsTimeOnlyWhileItCanProceed() {
        var healing = HealingFacts()
        (healing.done, healing.left, healing.copying, healing.secondsLeft) = (6, 2, 1, 180)
        #expect(
            healing.lines == ["replicas: 6 of 8 rebuilt, 1 being copied; time left: about 3 min"])
        healing.copying = 0
        healing.stalls = [
            .init(reason: "no_space", explanation: "no space", keyspaces: ["a", "a"])
        ]
        #expect(
            healing.lines == [
                "replicas: 6 of 8 rebuilt, 0 being copied", "2 waiting, of keyspace a: no space",
            ])
    }

    @Test func nothingPassesWithoutAMember() {
        var facts = ClusterFacts(now: Self.now)
        facts.strayEndpoints = [("http://c:1", "connection refused")]
        #expect(found(facts) == ["critical members - lose-quorum"])
        #expect(!Report(facts).checks.contains { $0.status == .passed })
    }

    @Test func backups() throws {
        func found(after change: (inout BackupFacts) -> Void) throws -> [String] {
            var facts = try cluster()
            var backup = try facts.backup.get()
            change(&backup)
            facts.backup = .success(backup)
            return self.found(facts)
        }
        let (critical, warning) = (["critical backups - backup"], ["warning backups - backup"])
        #expect(try found { $0.isEnabled = false } == critical)
        #expect(try found { $0.alarm = "no space" } == critical)
        #expect(try found { $0.archiveAgeSeconds = 901 } == critical)
        #expect(try found { ($0.archiveAgeSeconds, $0.archiveIntervalSeconds) = (901, 900) } == [])
        #expect(try found { $0.pointAgeSeconds = 3 * 86_400 } == warning)
        #expect(try found { $0.pointAgeSeconds = nil } == warning)
        #expect(try found { $0.awaitsRelease = true } == ["critical backups - recovery"])
    }

    @Test func aCutLinkIsNamedOnce() throws {
        func link(to id: Int, _ state: String, _ value: Double = 1) throws -> MetricSet {
            try metrics([#"spine_peer_link{server_id="\#(id)",state="\#(state)"}"#: value])
        }
        var facts = try cluster()
        facts.members[0].metrics = .success(try link(to: 3, "relayed"))
        facts.members[2].metrics = .success(try link(to: 1, "relayed"))
        facts.members[1].metrics = .success(try link(to: 3, "down"))
        let relayed = "the link between n1 and n3 is cut, and another member relays their traffic"
        let down = "the link between n2 and n3 is cut, and no member relays their traffic"
        #expect(Report(facts).findings.map(\.summary) == [relayed, down])
        facts.members[1].earlierMetrics = try link(to: 3, "down", 0)
        #expect(Report(facts).findings.map(\.summary) == [relayed])

        var dead = try cluster(down: [3])
        let expected = found(dead)
        dead.members[0].metrics = .success(try link(to: 3, "down"))
        #expect(found(dead) == expected)
    }

    @Test func clocksUpgradesAndClearText() throws {
        var facts = try cluster()
        for index in 0...2 {
            facts.members[index].metrics = .success(
                try metrics([#"spine_clock_offset_seconds{server_id="1"}"#: -0.3]))
        }
        (facts.clockAheadSeconds, facts.isUpgradeHeld) = (3_600, .success(true))
        facts.members[2].peerURLs = ["http://p:1"]
        #expect(
            Report(facts).findings.map(\.summary) == [
                "the clock of n1 is 300 ms behind the other members'",
                "the cluster's time is 60 min ahead of this machine's",
                "peers connect without TLS to n3", "an upgrade is held, so new features stay off",
            ])
    }

    @Test(arguments: Runbook.allCases) func everyRunbookExists(runbook: Runbook) {
        let root = #filePath.description.split(separator: "/").dropLast(4).joined(separator: "/")
        #expect(FileManager.default.fileExists(atPath: "/\(root)/\(runbook.path)"))
    }
}
