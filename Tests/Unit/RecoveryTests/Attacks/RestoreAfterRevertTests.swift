import FHIRSearch
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryUndo
@testable import RecoveryRepository

/// An attack is reverted in place, clients go on writing, and then the cluster is restored to before the attack.
@Suite struct RestoreAfterRevertTests {
    private typealias Name = AttackModel.Name
    private typealias Content = AttackModel.Content

    private struct Story {
        let cluster: MemoryCluster
        let backups: MemoryBackups
        let attack: Exclusions.Rule
        let revert: ClosedRange<UTCTime>

        init(isPartitioned: Bool) async throws {
            let cluster = try MemoryCluster(isPartitioned: isPartitioned)
            func write(_ key: String, _ note: String?, by actor: String) async throws {
                let keyspace: String = key.hasPrefix("note/") ? "default" : cluster.base.name
                let patient: String? = key.hasPrefix("Allergy") ? "p0" : nil
                let content: Content? = note.map { Content(notes: [$0], patient: patient) }
                try await cluster.write([(Name(keyspace: keyspace, key: key), content)], by: actor)
            }
            for key in ["Patient/p0", "Patient/p1", "Patient/p2", "note/0", "note/1"] {
                try await write(key, "first", by: "ann")
            }
            let backups: MemoryBackups = try await MemoryBackups(of: cluster)
            cluster.clock.now = cluster.now.adding(seconds: 60)
            let attack = Exclusions.Rule(actor: "mallory", from: cluster.tick())
            for key in ["Patient/p1", "note/1"] { try await write(key, nil, by: "mallory") }
            for key in ["Patient/p0", "Patient/p2", "AllergyIntolerance/f", "note/0", "note/f"] {
                try await write(key, "forged", by: "mallory")
            }
            let start: UTCTime = cluster.tick()
            try await InProcessRecovery(
                .revert, excluding: Exclusions([attack]), forecasts: false, of: cluster,
                from: backups, workspace: quiet
            ).run(with: nil)
            let end: UTCTime = cluster.tick()
            for key in ["Patient/p0", "Patient/p1", "note/0", "note/f"] {
                try await write(key, "later", by: "bob")
            }
            (self.cluster, self.backups, self.attack) = (cluster, backups, attack)
            revert = start...end
        }

        func restore(excluding rules: [Exclusions.Rule]) async throws -> InProcessRecovery {
            try await InProcessRecovery(
                .restore, excluding: Exclusions(rules), forecasts: true, of: cluster, from: backups,
                workspace: quiet)
        }
    }

    /// With a rule that matches nothing, both the attack and the revert are replayed.
    @Test(arguments: [false, true], ["mallory", "nobody"])
    func theRestoredClusterEqualsTheRevertedOne(isPartitioned: Bool, excluded: String) async throws
    {
        let story: Story = try await Story(isPartitioned: isPartitioned)
        let recovery: InProcessRecovery = try await story.restore(excluding: [
            Exclusions.Rule(actor: excluded, from: story.attack.from)
        ])
        let isTold: Bool = recovery.plan.warnings.contains { $0.contains("Neither is excluded") }
        #expect(isTold == (excluded == "nobody"))
        #expect(recovery.plan.returningDamage.isEmpty)
        try await recovery.run(with: nil)
        let (found, expected) = (try recovery.cluster.contents(), try story.cluster.contents())
        #expect(found == expected)
        #expect(recovery.listed.isEmpty)
        #expect(try recovery.cluster.holds().isEmpty)
        let account: Account = try await recovery.reconcile().0
        #expect(account.records.keys.allSatisfy { $0 == "excluded" }, "\(account.records)")
    }

    @Test func excludingOnlyTheRevertIsTheFirstWarning() async throws {
        let story: Story = try await Story(isPartitioned: false)
        let rule = Exclusions.Rule(from: story.revert.lowerBound, to: story.revert.upperBound)
        let alone: RecoveryPlan = try await story.restore(excluding: [rule]).plan
        let warning: String = try #require(alone.warnings.first)
        #expect(warning.hasPrefix("THE DAMAGE") && warning.contains("of mallory to 7 records"))
        let both: RecoveryPlan = try await story.restore(excluding: [rule, story.attack]).plan
        #expect(both.returningDamage.isEmpty)
    }

    /// `oscar` undoes each forgery of `mallory`, so the revert of `oscar` brings them back.
    @Test func aRevertsWriteThatBringsBackAnExcludedVersionIsSetAside() async throws {
        let story: Story = try await Story(isPartitioned: false)
        let names: [Name] = ["note/0", "note/1", "note/new"].map {
            Name(keyspace: "default", key: $0)
        }
        let clean: AttackModel.Records = try story.cluster.contents()
        let forgeries: [Content?] = [Content(notes: ["forged"]), nil, Content(notes: ["forged"])]
        for (name, forged) in zip(names, forgeries) {
            try await story.cluster.write([(name, forged)], by: "mallory")
        }
        let rule = Exclusions.Rule(actor: "oscar", from: story.cluster.tick())
        for name in names { try await story.cluster.write([(name, clean[name])], by: "oscar") }
        try await InProcessRecovery(
            .revert, excluding: Exclusions([rule]), forecasts: false, of: story.cluster,
            from: story.backups, workspace: quiet
        ).run(with: nil)
        let recovery: InProcessRecovery = try await story.restore(excluding: [story.attack])
        try await recovery.run(with: nil)
        #expect(try recovery.cluster.contents() == clean)
        #expect(recovery.listed.keys.sorted() == names)
        #expect(Set(recovery.listed.values) == [ReturningForgeries.reason])
    }

    @Test func aWriteGainsNothingFromTheMarkOfARevert() async throws {
        let story: Story = try await Story(isPartitioned: false)
        let (forged, undone) = (
            Name(keyspace: "default", key: "note/0"), Name(keyspace: "default", key: "note/1")
        )
        let marked: String = try #require(Authorship(author: "eve", .revert).stored)
        for name in [forged, undone] {
            try await story.cluster.write([(name, Content(notes: ["forged"]))], by: "mallory")
        }
        try await story.cluster.write([(forged, Content(notes: ["planted"]))], by: marked)
        try await story.cluster.write([(undone, Content(notes: ["first"]))], by: "bob")
        let recovery: InProcessRecovery = try await story.restore(excluding: [story.attack])
        #expect(recovery.plan.account?[.review] == 1)
        try await recovery.run(with: nil)
        #expect(Array(recovery.listed.keys) == [forged])
        #expect(try recovery.cluster.contents()[forged]?.notes == ["later"])
    }
}
