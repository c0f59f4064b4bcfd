import AccessModel
import BackupRepository
import Cryptography
import Foundation
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryUndo

@Suite struct RecoveryPlanTests {
    private func at(_ microseconds: UInt64) -> UTCTime { UTCTime(microseconds: microseconds) }

    private func rule(_ actor: String?, _ from: UInt64? = nil, _ to: UInt64? = nil)
        -> Exclusions.Rule
    {
        .init(actor: actor, from: from.map(at), to: to.map(at))
    }

    /// The archive ends at 900. With `authors`, it has an outlier from 500 to 600.
    private func incident(
        by authors: [String]? = ["thief", "clinic"], kind: Outlier.Kind = .massDeletion,
        time: UInt64? = nil,
        given: [Exclusions.Rule] = [], trusted: UInt64 = 900
    ) throws -> Incident {
        var evidence = Incident.Evidence(outliers: [], lastClean: at(900))
        if let authors {
            let outlier = Outlier(
                keyspace: .fhir, group: "Patient", kind: kind, interval: 0, count: 10,
                onset: at(500), actors: authors, suspects: [authors.first ?? ""])
            evidence = Incident.Evidence(outliers: [(outlier, at(600))], lastClean: at(499))
        }
        return try Incident(
            evidence, time: time.map(at), given: Exclusions(given), trustedEnd: at(trusted))
    }

    private func plan(_ given: [Exclusions.Rule] = []) throws -> RecoveryPlan {
        RecoveryPlan(
            .revert, of: try incident(given: given), until: at(900), cluster: "ab",
            repository: "/backups", trust: Trust())
    }

    @Test func theCleanMomentPrecedesEveryExclusionAndTheBreakIn() throws {
        let cases: [(Incident, UInt64, [Exclusions.Rule])] = [
            (try incident(), 499, [rule("thief", 500)]),
            (try incident(trusted: 300), 300, [rule("thief", 301)]),
            (try incident(time: 200), 200, [rule("thief", 201)]),
            (try incident(by: [], trusted: 300), 300, [rule(nil, 500, 600)]),
            (try incident(by: [], kind: .keyspaceDeletion), 499, []),
            (try incident(by: nil), 900, []),
            (try incident(by: nil, given: [rule("gp", 100, 150)]), 99, [rule("gp", 100, 150)]),
            (
                try incident(given: [rule("thief"), rule("gp", 100)]), 99,
                [rule("thief", 100), rule("gp", 100)]
            ),
        ]
        for (found, clean, rules) in cases {
            #expect(found.clean == at(clean))
            #expect(found.exclusions.rules.map(\.argument) == rules.map(\.argument))
            #expect(!found.warnings.contains { $0.hasPrefix("not excluded") })
        }
    }

    @Test(arguments: [false, true])
    func aRevertEndsBeforeAPointThatNoSegmentFollows(hasLaterWrite: Bool) async throws {
        let archive = try Archive()
        try await archive.point()
        try archive.shard.change([put("a", [1])], by: "gp")
        let start: UTCTime = archive.shard.now.adding(microseconds: 1)
        try archive.shard.change([put("a", [2])], by: "thief")
        try archive.shard.change([put("b", [1])], by: "gp")
        try await archive.segment()
        let end: UTCTime = archive.shard.now
        if hasLaterWrite { try archive.shard.change([put("b", [2])], by: "gp") }
        archive.shard.now = archive.shard.now.adding(seconds: 1)
        try await archive.point()

        let planner = ArchivePlanner(
            try await archive.chain(), identities: [archive.identity],
            excluding: Exclusions([.init(actor: "thief", from: start)]), workspace: quiet)
        let plan: RecoveryPlan = try await planner.plan(
            .revert, cluster: "1", repository: "backups")
        #expect(plan.until == end)
        #expect(plan.warnings.contains { $0.hasPrefix("writes after") } == hasLaterWrite)
        #expect(try await planner.impact(of: plan).summary.changes == 1)
    }

    /// The exclusion's look-up, the count of the later writes, the replay's dry run and the impact all need them.
    @Test(arguments: [RecoveryPlan.Method.restore, .revert])
    func aPlanWalksTheLaterTransactionsOnce(method: RecoveryPlan.Method) async throws {
        let archive = try Archive()
        try await archive.point()
        for (value, actor): (UInt8, String) in [(1, "gp"), (2, "gp"), (3, "thief"), (4, "gp")] {
            try archive.shard.change([put("k\(value)", [value])], by: actor)
            try await archive.segment()
        }
        let planner = ArchivePlanner(
            try await archive.chain(), identities: [archive.identity],
            excluding: try Exclusions(list: "default@4"), workspace: quiet)
        let plan: RecoveryPlan = try await planner.plan(method, cluster: "1", repository: "backups")
        #expect(try await planner.impact(of: plan).summary.changes == 1)
        #expect(planner.reader.walks == 1)
        #expect(
            plan.warnings.contains { $0.contains("may lack the source's writes") }
                == (method == .restore))
        try plan.requireRunnable()
    }

    @Test func anEditedPlanIsRefusedWithItsFault() throws {
        let edits: [(String, (inout RecoveryPlan) -> Void)] = [
            ("after its end", { $0.until = at(10) }),
            ("does not start after", { $0.exclusions = [.init()] }),
            ("does not start after", { $0.clean = at(500) }),
            ("lacks its keyspace", { $0.exclusions[0].revision = 7 }),
            ("reverts nothing", { $0.exclusions = [] }),
            ("hash of its replay", { $0.method = .restore }),
        ]
        try plan().requireRunnable()
        for (fault, edit) in edits {
            var edited: RecoveryPlan = try plan()
            edit(&edited)
            let refusal = #expect(throws: BackupProblem.self) { try edited.requireRunnable() }
            #expect(refusal?.description.contains(fault) == true)
        }
    }

    @Test func editedProgressNeitherSkipsAStepNorOverflows() async throws {
        try await withDirectory { path in
            let (directory, plan) = (RecoveryDirectory(path), try plan())
            var report = try RecoveryReport(plan)
            (report.steps, report.account) = ([.init(.revert, "")], Account(isForecast: false))
            try directory.save(report, as: .progress)
            #expect(try directory.progress(of: plan)?.remaining.first == .verify)
            let text = String(decoding: try directory.read(.progress), as: UTF8.self)
            for (old, new) in [
                (#""step" : "revert""#, #""step" : "verify""#),
                (#""honest" : 0"#, #""honest" : \#(Int.max)"#),
            ] {
                try directory.write(Bytes(text.replacing(old, with: new).utf8), to: .progress)
                #expect(throws: BackupProblem.self) { try directory.progress(of: plan) }
            }
        }
    }

    @Test func damageThatWouldStayIsRefusedOrNamed() throws {
        #expect(
            try incident(given: [rule("theif")]).warnings.first?.hasPrefix("not excluded") == true)
        #expect(throws: BackupProblem.self) { try incident(by: nil, given: [rule("thief")]) }
        #expect(throws: BackupProblem.self) { try incident(time: 200, given: [rule("thief", 200)]) }
    }

    @Test func aNewRevertIsExactAndEndsWithTheReconciliation() throws {
        let several = try plan([rule("a", 100, 200), rule(nil, 300, 1_000)])
        #expect(several.steps == [.revert, .verify, .backups, .reconcile])
        #expect(several.revert.exclusions?.rules == several.exclusions)
    }

    @Test func aUserOfTokensIsNeitherMistypedNorLeftUnlocked() throws {
        #expect(rule("gp", 100, 200).missesByPrefix("jwt:gp", at: at(200)))
        #expect(rule("jwt:gp", 100).missesByPrefix("gp", at: at(300)))
        #expect(!rule("gp", 100, 200).missesByPrefix("jwt:gp", at: at(201)))
        #expect(!rule("gp", 100).missesByPrefix("gp", at: at(200)))
        let three = try plan([rule("jwt:a", 100), rule("jwt:b", 100), rule("c", 100)])
        let tasks: [String] = three.lockTasks(locked: ["jwt:a"])
        #expect(tasks.map { $0.contains("`spinectl user lock jwt:b`") } == [true])
    }

    @Test func aRestoreNeedsNoPermissionOnAKeyspaceBeforeItExists() throws {
        var restore = try plan()
        (restore.method, restore.keyspaces) = (.restore, ["default", "people"])
        restore.comparedKeyspaces = ["default", "fhir", "fhir-gp"]
        #expect(restore.keyspacesAtStart == ["default"])
        #expect(restore.createdKeyspaces == ["fhir-gp", "people"])
    }

    @Test func aPermissionIsNamedWithItsKeysAndKeyspace() {
        let all: AdministrativeFact = .permission(
            role: "r", keyspace: .fhir, key: [0], rangeEnd: [0])
        #expect(all.change(to: nil) == "role r lost its permission on all keys in keyspace fhir")
        #expect(
            all.command(for: "read")
                == "`spinectl role grant-permission r read '' --prefix --keyspace fhir`")
        let range: AdministrativeFact = .permission(
            role: "r", keyspace: .fhir, key: [97], rangeEnd: [99])
        #expect(
            range.command(for: nil) == "`spinectl role revoke-permission r a c --keyspace fhir`")
    }

    @Test func aPlanCannotObtainTheApprovalOfAnotherOperation() throws {
        var forged = try plan()
        #expect(try forged.clusterApprovalRequest() == nil)
        try forged.requestBackups(as: "team")
        #expect(try forged.clusterApprovalRequest()?.actor == "team")
        forged.backupsRequest = Base64.url.encode(try forged.approvalRequest().encoded)
        #expect(throws: BackupProblem.self) { try forged.clusterApprovalRequest() }
    }

    @Test func aPlanOfVersionOneKeepsItsStepsAndIsNotRun() throws {
        var exact = try plan([rule("a", 100), rule("b", 100)])
        var several = try plan([rule("a", 100, 200), rule(nil, 300, 1_000)])
        (exact.formatVersion, several.formatVersion) = (1, 1)
        #expect(exact.steps == [.revert, .verify, .backups])
        #expect(several.steps.contains(.replay))
        let refusal = #expect(throws: BackupProblem.self) { try exact.requireRunnable() }
        #expect(refusal?.description.contains("make a new plan") == true)
    }

    @Test func anApprovalCoversOnePlanByOneKeyUntilItExpires() throws {
        let (key, other, original) = (
            try SigningKey.generate(), try SigningKey.generate(), try plan()
        )
        var approval = try Approval(
            of: try original.approvalRequest(), until: at(50), signedWith: key)
        func approver(_ plan: RecoveryPlan, _ key: SigningKey, start: UInt64 = 50) -> Signer? {
            let file = "\u{FEFF}\(Base64.url.encode(approval.encoded))\r\n"
            return try? plan.check(approval: Bytes(file.utf8), by: [key.signer], start: at(start))
        }
        #expect(approver(original, key) == key.signer)
        #expect(approver(original, other) == nil)
        #expect(approver(original, key, start: 51) == nil)
        var changed = original
        changed.recipients = ["age1intruder"]
        #expect(approver(changed, key) == nil)
        approval.expiry = at(99)
        #expect(approver(original, key) == nil)
    }

    @Test func theHashFollowsTheContentsAndNotTheEncoding() throws {
        let original = try plan([rule("zoë@example.org", 100)])
        let (file, hash) = (Bytes(try JSONEncoder().encode(original)), try original.hash())
        let saved = "\u{FEFF}\(String(decoding: file, as: UTF8.self))\r\n"
        let wide: Bytes = saved.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        for copy in [Bytes(saved.utf8), wide] {
            #expect(try RecoveryPlan(parsing: copy, named: "plan").hash() == hash)
        }
        var generator = SeededGenerator(seed: 57)
        for _ in 0..<300 {
            var damaged = file
            damaged[Int.random(in: file.indices, using: &generator)] ^= 1
            guard let read = try? RecoveryPlan(parsing: damaged, named: "plan") else { continue }
            #expect(try read.hash() != hash)
        }
    }

    @Test func thePageEscapesAnIntrudersName() throws {
        let page = try RecoveryReport(try plan([rule("<script>", 100)])).html(
            signedBy: try SigningKey.generate().signer)
        #expect(page.contains("&#60;script") && !page.contains("<script"))
    }
}
