import BackupRepository
import FHIRDatabase
import FHIRSearch
import Foundation
import JSON
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryUndo

/// The trusted service `registry` writes wrong values among its honest work.
@Suite(.serialized) struct BadReleaseTests {
    private static let methods: [RecoveryPlan.Method] = [.revert, .restore]

    private final class Story {
        private(set) var cluster: MemoryCluster
        private let backups: MemoryBackups
        private let start: UTCTime

        /// Each Patient was born on 2 January.
        init(patients: [String], isPartitioned: Bool = false) async throws {
            let cluster = try MemoryCluster(isPartitioned: isPartitioned)
            (self.cluster, backups) = (cluster, try await MemoryBackups(of: cluster))
            start = cluster.now.adding(seconds: 60)
            for id in patients {
                try await edit("Patient/\(id)", "'birthDate':'1980-01-02'", by: "ann")
            }
            cluster.clock.now = start.adding(seconds: 1)
        }

        func read(_ key: String) throws -> JSONObject? {
            try cluster.newest(Bytes(key.utf8), in: cluster.base)?.1.parsedContent
        }

        /// Reads, sets some members and writes back. nil deletes the resource.
        func edit(_ key: String, _ members: String?, by actor: String) async throws {
            let name = AttackModel.Name(keyspace: cluster.base.name, key: key)
            guard let members else { return try await cluster.write([(name, nil)], by: actor) }
            var tree: JSONObject = try read(key) ?? JSONObject(["resourceType": .string(name.type)])
            for member in try JSONObject(members: members).members {
                tree[member.name] = member.value
            }
            var writes = WriteSet()
            writes.resources = [
                try KeptResource(.object(tree), type: name.type, id: name.resourceID, method: .put)
            ]
            try await cluster.commit(writes, by: actor)
        }

        /// - Parameter elements: nil stands for the service's whole transactions.
        func plan(
            _ method: RecoveryPlan.Method, _ elements: String?..., actor: String? = "registry"
        )
            async throws -> InProcessRecovery
        {
            let rules: [Exclusions.Rule] = elements.map { element in
                var rule = Exclusions.Rule(actor: actor, from: start, to: cluster.now)
                rule.element = element
                return rule
            }
            cluster.clock.now = cluster.now.adding(seconds: 60)
            return try await InProcessRecovery(
                method, excluding: Exclusions(rules), forecasts: true, of: cluster, from: backups,
                workspace: quiet)
        }

        func run(_ recovery: InProcessRecovery, with bug: PlannerBug? = nil) async throws {
            try await recovery.run(with: bug)
            cluster = recovery.cluster
            cluster.clock.now = cluster.now.adding(seconds: 1)
        }

        /// By key, the differences that need somebody's attention.
        func open(_ recovery: InProcessRecovery) async throws -> [String: String] {
            let found = try await recovery.reconcile().1.filter {
                !["excluded", "later"].contains($0.value.kind)
            }
            return Dictionary(uniqueKeysWithValues: found.map { ($0.key.key, $0.value.kind) })
        }

        var marked: Set<String> {
            get throws { Set(try cluster.holds().map(\.resource)) }
        }
    }

    @Test(arguments: methods, [false, true])
    func theBadValueGoesAndLaterChangesStay(method: RecoveryPlan.Method, isPartitioned: Bool)
        async throws
    {
        let ids: [String] = ["plain", "carried", "fixed", "late", "again", "gone"]
        let story = try await Story(patients: ids, isPartitioned: isPartitioned)
        for id in ids {
            try await story.edit(
                "Patient/\(id)", "'birthDate':'1980-02-01','active':true", by: "registry")
        }
        try await story.edit(
            "AllergyIntolerance/a", "'patient':{'reference':'Patient/plain'}", by: "registry")
        try await story.edit("Patient/new", "'birthDate':'1990-04-03'", by: "registry")
        try await story.edit("Patient/carried", "'gender':'male'", by: "ann")
        try await story.edit("Patient/fixed", "'birthDate':'1981-01-02'", by: "ann")
        for id in ["again", "gone"] { try await story.edit("Patient/\(id)", nil, by: "ann") }
        try await story.edit("Patient/again", "'birthDate':'1980-02-01'", by: "ann")

        let recovery: InProcessRecovery = try await story.plan(method, "Patient.birthDate")
        #expect(
            recovery.plan.expected.contains(
                "Patient.birthDate: 4 to correct; 2 changed since, and left; 1 in conflict"))
        if method == .revert { try await story.edit("Patient/late", "'gender':'other'", by: "bob") }
        try await story.run(recovery)

        #expect(
            try (ids + ["new"]).map { try story.read("Patient/\($0)")?["birthDate"]?.string } == [
                "1980-01-02", "1980-01-02", "1981-01-02", "1980-01-02", "1980-01-02", nil,
                "1990-04-03",
            ])
        #expect(try story.read("Patient/plain")?["active"] == true)
        #expect(try story.read("Patient/carried")?["gender"] == "male")
        #expect(try story.read("Patient/late")?["gender"] == (method == .revert ? "other" : nil))
        #expect(try story.read("AllergyIntolerance/a") != nil)
        #expect(try story.marked == ["Patient/new"])
        #expect(try await story.open(recovery) == ["Patient/new": "review"])
        var report = try RecoveryReport(recovery.plan)
        report.account = try await recovery.reconcile().0
        #expect(report.verdict == "Recovered, but 1 record may still be wrong")

        let again: ElementUndo.Result? = try await recovery.correct()
        #expect(again?.corrected == 0 && again?.conflicts == 1)
        try await story.edit("Patient/new", "'gender':'male'", by: "ann")
        #expect(try await story.open(recovery) == ["Patient/new": "review"])
        try await story.edit("Patient/new", "'birthDate':'1990-03-04'", by: "ann")
        #expect(try await story.open(recovery) == [:])
    }

    @Test(arguments: methods) func aTypeSelectsCreationsAndDeletionsToo(method: RecoveryPlan.Method)
        async throws
    {
        let story = try await Story(patients: ["deleted", "changed", "merged"])
        try await story.edit("Patient/deleted", nil, by: "registry")
        try await story.edit("Patient/changed", "'birthDate':'1980-02-01'", by: "registry")
        try await story.edit(
            "Patient/merged",
            "'link':[{'type':'replaced-by','other':{'reference':'Patient/elsewhere'}}]",
            by: "registry")
        for id in ["created", "used"] { try await story.edit("Patient/\(id)", "", by: "registry") }
        try await story.edit("Basic/b", "", by: "registry")
        for id in ["changed", "used"] {
            try await story.edit("Patient/\(id)", "'gender':'male'", by: "ann")
        }
        let recovery: InProcessRecovery = try await story.plan(method, "Patient")
        try await story.run(recovery)
        for id in ["deleted", "changed"] {
            #expect(try story.read("Patient/\(id)")?["birthDate"] == "1980-01-02")
        }
        for id in ["changed", "used"] {
            #expect(try story.read("Patient/\(id)")?["gender"] == "male")
        }
        #expect(try story.read("Patient/created") == nil && story.read("Basic/b") != nil)
        #expect(
            try await story.open(recovery) == [
                "Patient/used": "review", "Patient/merged": "review",
            ])
        #expect(try await recovery.correct()?.corrected == 0)
    }

    @Test func aPeriodWithoutAnAuthorRemovesNoProtection() async throws {
        let story = try await Story(patients: ["dead"])
        try await story.edit("Patient/dead", "'deceasedBoolean':true", by: "ann")
        let recovery = try await story.plan(.revert, "Patient.deceased[x]", actor: nil)
        try await story.run(recovery)
        #expect(try story.read("Patient/dead")?["deceasedBoolean"] == true)
        #expect(try await story.open(recovery) == ["Patient/dead": "review"])
    }

    @Test(arguments: methods) func aValueThatStaysIsUnaccounted(method: RecoveryPlan.Method)
        async throws
    {
        let story = try await Story(patients: ["carried"])
        try await story.edit("Patient/carried", "'birthDate':'1980-02-01'", by: "registry")
        try await story.edit("Patient/carried", "'gender':'male'", by: "ann")
        let recovery: InProcessRecovery = try await story.plan(method, "Patient.birthDate")
        try await story.run(recovery, with: .correctionIsDropped)
        #expect(try await story.open(recovery) == ["Patient/carried": "unaccounted"])
        try await story.edit("Patient/carried", "'birthDate':'1980-01-02'", by: "ann")
        #expect(try await story.open(recovery) == [:])
    }

    @Test(arguments: methods)
    func aCorrectionByHandEndsTheReviewOfAWholeExclusion(method: RecoveryPlan.Method) async throws {
        let story = try await Story(patients: ["carried"])
        try await story.edit("Patient/carried", "'birthDate':'1980-02-01'", by: "registry")
        try await story.edit("Patient/carried", "'gender':'male'", by: "ann")
        let recovery: InProcessRecovery = try await story.plan(method, nil)
        #expect(recovery.plan.formatVersion == 2)
        try await story.run(recovery)
        try await story.edit("Patient/carried", "'language':'cy'", by: "ann")
        #expect(try await story.open(recovery) == ["Patient/carried": "review"])
        try await story.edit(
            "Patient/carried", "'birthDate':'1980-01-02','gender':'male'", by: "ann")
        #expect(try await story.open(recovery) == [:])
    }

    @Test func thePlanShowsTheChangesAndNoEarlierProgramRunsIt() async throws {
        let story = try await Story(patients: ["open", "restricted"])
        try await story.edit("Patient/restricted", "'meta':{'security':[{'code':'R'}]}", by: "ann")
        try await story.edit("Patient/open", "'language':'<i>;=1'", by: "registry")
        try await story.edit("Patient/restricted", "'language':'secret'", by: "registry")
        let recovery: InProcessRecovery = try await story.plan(.revert, "Patient.language")
        let (plan, preview) = (recovery.plan, try #require(recovery.preview))
        var page = RecoveryPage(.plan, of: plan, planSha256: "")
        page.examples = preview.examples
        #expect(page.html.contains("Patient/open") && page.html.contains("becomes (absent)"))
        #expect(!page.html.contains("<i>") && !page.html.contains("secret"))
        try await withDirectory { directory in
            try preview.write(to: "\(directory)/list")
            let text = try String(contentsOfFile: "\(directory)/list", encoding: .utf8)
            #expect(text.contains("<i>;'=1") && text.contains("(restricted)"))
        }

        let file = Bytes(try JSONEncoder().encode(plan))
        #expect(!String(decoding: file, as: UTF8.self).contains("Patient/"))
        #expect(try RecoveryPlan(parsing: file, named: "plan").steps.first == .correct)
        #expect(plan.formatVersion == 3)
        var (earlier, misplaced, unknown) = (plan, plan, plan)
        earlier.formatVersion = 2
        misplaced.exclusions = plan.corrections ?? []
        unknown.corrections?[0].element = "Patient.tongue"
        for edited in [earlier, misplaced, unknown] {
            #expect(throws: BackupProblem.self) { try edited.requireRunnable() }
        }
        await #expect(throws: BackupProblem.self) {
            _ = try await story.plan(.revert, "Patient.birthDate")
        }
    }
}
