import AccessModel
import BackupRepository
import Foundation
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryUndo
@testable import RecoveryRepository

/// The records `a`, `b` and `c` exist at the clean moment, after which `eve` is excluded. The tests do the work of a revert
/// or replay by hand, rightly or wrongly.
@Suite struct ReconciliationTests {
    private let archive: Archive
    private let cluster: ShardsAsCluster
    private let clean: UTCTime
    private let reverter: String? = Authorship(author: "team", .revert).stored

    private var shard: Shard { archive.shard }

    init() async throws {
        archive = try Archive()
        cluster = ShardsAsCluster([.default: archive.shard])
        try archive.shard.change(["a", "b", "c"].map { put($0, [0]) }, by: "ann")
        archive.shard.now = archive.shard.now.adding(seconds: 60)
        try await archive.point()
        clean = archive.shard.now
        archive.shard.now = clean.adding(seconds: 60)
    }

    private func delete(_ key: String) -> RecordModel.Operation {
        .deleteRange(DeleteRangeRequest(range: .key(Bytes(key.utf8))))
    }

    /// Archives the writes so far, and ends the plan there.
    private func plan(
        _ method: RecoveryPlan.Method, _ rules: [Exclusions.Rule] = [.init(actor: "eve")]
    )
        async throws -> Reconciliation
    {
        try await archive.segment()
        return Reconciliation(
            .init(method, clean: clean, until: shard.now, rules: rules, repository: "backups"),
            in: try await archive.chain(), identities: [archive.identity], workspace: quiet)
    }

    private func restore() async throws -> Shard {
        let restored: Shard = try await load(try await archive.source(.time(clean)))
        restored.now = shard.now
        cluster.shards[.default] = restored
        return restored
    }

    private func replayer(_ author: String) -> String? {
        let origin = Authorship.Origin(revision: Revision(3), time: shard.now)
        return Authorship(author: author, .replay(origin, first: origin)).stored
    }

    @Test func anUnchangedKeyspaceIsNotRead() async throws {
        let quietArchive = try Archive()
        try await quietArchive.extend(points: 1)
        let end: UTCTime = quietArchive.shard.now.adding(seconds: 60)
        let live = ShardsAsCluster([.default: quietArchive.shard])
        let account: Account = try await Reconciliation(
            .init(.revert, clean: end, until: end, rules: [], repository: ""),
            in: try await quietArchive.chain(), identities: [quietArchive.identity],
            workspace: quiet
        ).check(live)
        #expect(account.isComplete && live.pagesRead == 0)
    }

    @Test func aRevertIsCompleteOnlyWhenEveryExcludedWriteIsAbsent() async throws {
        try shard.change([put("a", [6]), delete("b"), put("d", [6])], by: "eve")
        try shard.change([put("c", [1])], by: "ann")
        let plan: Reconciliation = try await plan(.revert)
        let forecast: Account = try await plan.forecast()
        #expect(forecast.records == ["excluded": 3] && forecast.honest == 1)
        #expect(try await plan.check(cluster).records == ["unaccounted": 3])

        try shard.change([put("a", [0]), put("b", [0]), delete("d")], by: reverter)
        let before: Int = cluster.historiesRead
        let account: Account = try await plan.check(cluster)
        #expect(account.isComplete && account.records == forecast.records && account.tasks.isEmpty)
        #expect(cluster.historiesRead - before == 2)
        #expect(
            try JSONDecoder().decode(Account.self, from: JSONEncoder().encode(account)) == account)
    }

    @Test func aRevertsWriteIsNotTakenForAClients() async throws {
        try shard.change([put("c", [1])], by: "ann")
        let plan: Reconciliation = try await plan(.revert)
        try shard.change([put("c", [0]), delete("a")], by: reverter)
        try shard.change([put("b", [2]), put("e", [2])], by: "bob")
        try shard.change([put("f", [6])], by: "eve")
        let account: Account = try await plan.check(cluster)
        #expect(account.records == ["unaccounted": 3, "later": 2])
    }

    @Test func aRestoreNeedsEachHonestWriteReplayedOrListed() async throws {
        try shard.change([put("a", [6])], by: "eve")
        try shard.change([put("b", [1])], by: "ann")
        try shard.change([put("d", [1])], by: "ann")
        let plan: Reconciliation = try await plan(.restore)
        let restored: Shard = try await restore()
        #expect(try await plan.check(cluster).records == ["excluded": 1, "unaccounted": 2])

        try restored.change([put("b", [1])], by: replayer("ann"))
        try await withDirectory { directory in
            let list = ReviewList(scratch: directory)
            try list.add(Bytes("d".utf8), in: .default, reason: "=too\tlarge")
            try list.write(to: "\(directory)/replay.list")
            let account: Account = try await plan.check(
                cluster, reviews: ["\(directory)/replay.list"], csv: "\(directory)/all.csv")
            #expect(account.records == ["excluded": 1, "review": 1] && account.honest == 1)
            let text = try String(contentsOfFile: "\(directory)/all.csv", encoding: .utf8)
            #expect(
                text.contains(#""excluded","default","a","eve""#)
                    && text.contains(#""'=too\tlarge""#))
        }
    }

    @Test func anHonestWriteOnAnExcludedOneMustBeListed() async throws {
        try shard.change([put("a", [6]), put("b", [6])], by: "eve")
        try shard.change([put("a", [6, 1]), put("b", [0])], by: "ann")
        let plan: Reconciliation = try await plan(.revert)
        #expect(try await plan.forecast().records == ["review": 1, "excluded": 1])
        #expect(try await plan.check(cluster).records == ["unaccounted": 1, "excluded": 1])
        try shard.change([put("a", [1])], by: "ann")
        #expect(try await plan.check(cluster).records == ["doubtful": 1, "excluded": 1])
    }

    @Test func anEarlierRevertDoesNotMakeExcludedContentHonest() async throws {
        try shard.change([put("a", [6]), put("b", [6])], by: "eve")
        try shard.change([put("a", [0]), put("b", [0])], by: reverter)
        try shard.change([put("a", [6])], by: reverter)
        let plan: Reconciliation = try await plan(.revert)
        #expect(try await plan.check(cluster).records == ["unaccounted": 1, "excluded": 1])
        try shard.change([put("a", [0])], by: reverter)
        #expect(try await plan.check(cluster).records == ["excluded": 2])
    }

    @Test func aWriteJustBeforeItsAuthorsPeriodIsDoubtful() async throws {
        try shard.change([put("a", [6])], by: "eve")
        let rule = Exclusions.Rule(actor: "eve", from: shard.now.adding(microseconds: 3_000))
        #expect(try await plan(.revert, [rule]).check(cluster).records == ["doubtful": 1])
    }

    @Test func aRuleCanNameOneTransaction() async throws {
        try shard.change([put("a", [6])], by: "eve")
        let rule = Exclusions.Rule(from: shard.now, to: shard.now, keyspace: "default", revision: 3)
        try shard.change([put("b", [1])], by: "eve")
        let account: Account = try await plan(.revert, [rule]).forecast()
        #expect(account.records == ["excluded": 1] && account.honest == 1)
    }

    @Test func aMassDeletionByAnotherAuthorIsNamed() async throws {
        let large = try Archive()
        let keys: [String] = (0..<1_100).map { "k\($0)" }
        for start in stride(from: 0, to: keys.count, by: 100) {
            try large.shard.change(keys[start..<start + 100].map { put($0, [0]) })
        }
        let moment: UTCTime = large.shard.now
        try await large.point()
        try large.shard.change(keys.suffix(MassDeletions.recordsMin).map(delete), by: "mal")
        try large.shard.change([delete("k1")], by: "ann")
        try await large.segment()
        let account: Account = try await Reconciliation(
            .init(.revert, clean: moment, until: large.shard.now, rules: [], repository: ""),
            in: try await large.chain(), identities: [large.identity], workspace: quiet
        ).check(ShardsAsCluster([.default: large.shard]))
        #expect(account.records == ["doubtful": MassDeletions.recordsMin] && account.honest == 1)
        #expect(account.warnings.map { $0.hasPrefix("mal is not excluded") } == [true])
    }

    @Test func aDamagedSegmentIsAGap() async throws {
        try shard.change([put("a", [1])], by: "ann")
        let plan: Reconciliation = try await plan(.revert)
        let pack: String = try await archive.packs(of: 2)[0].key
        archive.bucket.destroy(pack)
        let account: Account = try await plan.check(cluster)
        #expect(account.gaps.map { $0.reason.contains(pack) } == [true])
        #expect(account.records == ["doubtful": 1])
    }

    @Test func anIntrudersUserIsUnaccountedUntilItIsRemoved() async throws {
        var policy = Policy()
        (policy.isEnabled, policy.users["eve"]) = (true, User())
        archive.policy = ArchivedPolicy(revision: 1, changed: epoch, encoded: policy.encoded)
        let plan: Reconciliation = try await plan(.revert)
        cluster.policy = policy
        for name in ["back door", "second", "nurse", "unknown"] {
            cluster.policy?.users[name] = User()
        }
        let additions: [(actor: String, user: String)] = [
            ("eve", "back door"), ("back door", "second"), ("ann", "nurse"),
        ]
        cluster.auditLog = additions.enumerated().map { index, addition in
            var entry = AuditEntry(
                .result, actor: addition.actor, operation: "Auth/UserAdd", keyspace: .default)
            entry.time = clean.adding(seconds: Int64(index) + 1)
            (entry.outcome, entry.detail) = ("ok", "name: \"\(addition.user)\"")
            return entry
        }
        let account: Account = try await plan.check(cluster)
        #expect(account.changeCounts == ["unaccounted": 2, "urgent": 1, "settled": 1])
        #expect(account.tasks.first?.hasSuffix("`spinectl user delete 'back door'`") == true)
        #expect(account.warnings.count == 3)

        cluster.policy = policy
        #expect(try await plan.check(cluster).changes.isEmpty)
    }

    private func request(_ operation: String, by actor: String, for user: String, at time: UTCTime)
        -> AuditEntry
    {
        var entry = AuditEntry(.result, actor: actor, operation: operation, keyspace: .default)
        (entry.time, entry.outcome, entry.detail) = (time, "ok", "name: \"\(user)\"")
        return entry
    }

    private func check(_ plan: Reconciliation, listing key: String) async throws -> Account {
        var account: Account?
        try await withDirectory { directory in
            let list = ReviewList(scratch: directory)
            try list.add(Bytes(key.utf8), in: .default, reason: "kept")
            try list.write(to: "\(directory)/list")
            account = try await plan.check(cluster, reviews: ["\(directory)/list"])
        }
        return try #require(account)
    }

    @Test func aListingHidesNoLaterForgeryAndEndsWithTheCorrection() async throws {
        try shard.change([put("a", [6])], by: "eve")
        var plan: Reconciliation = try await plan(.revert)
        plan.scope.recovered = shard.now
        #expect(try await check(plan, listing: "a").records == ["review": 1])
        try shard.change([put("a", [7])], by: "eve")
        let account: Account = try await check(plan, listing: "a")
        #expect(account.records == ["unaccounted": 1] && account.alerts.count == 1)
        try shard.change([put("a", [0])], by: "ann")
        #expect(try await check(plan, listing: "a").records == ["excluded": 1])
    }

    @Test func aUserWithANewPasswordMayBeHonestAgain() async throws {
        let plan: Reconciliation = try await plan(.revert)
        cluster.auditLog = [
            request("Auth/UserChangePassword", by: "ann", for: "eve", at: shard.now)
        ]
        try shard.change([put("a", [1])], by: "eve")
        #expect(try await plan.check(cluster).records == ["doubtful": 1])
    }

    @Test func theWritesOfAnIntrudersUserAreDoubtful() async throws {
        cluster.auditLog = [request("Auth/UserAdd", by: "eve", for: "evil", at: shard.now)]
        try shard.change([put("a", [6])], by: "evil")
        let account: Account = try await plan(.revert).check(cluster)
        #expect(account.records == ["doubtful": 1] && account.honest == 0)
        #expect(account.tasks.contains { $0.hasSuffix("exclude evil in another plan") })
    }

    @Test(arguments: [RecoveryPlan.Method.restore, .revert])
    func aRestoredClustersUserIsNotTheIntruder(method: RecoveryPlan.Method) async throws {
        let plan: Reconciliation = try await plan(method)
        cluster.auditLog = [request("Auth/UserAdd", by: "eve", for: "team", at: shard.now)]
        let log = try await AdministrativeLog(plan, cluster)
        #expect(log.latest[.user("team")].map(log.isExcluded) == (method == .revert))
        #expect(log.takeovers.map(\.user) == (method == .revert ? ["team"] : []))
    }

    @Test func aFurtherReplayOrPlanIsLater() async throws {
        try shard.change([put("a", [1])], by: "mal")
        var plan: Reconciliation = try await plan(.revert)
        plan.scope.recovered = shard.now
        try shard.change([put("a", [0])], by: reverter)
        try shard.change([put("d", [1])], by: replayer("ann"))
        #expect(try await plan.check(cluster).records == ["later": 2])
    }

    @Test func aRevertNeedsNoMark() async throws {
        try shard.change([put("a", [6])], by: "eve")
        let plan: Reconciliation = try await plan(.revert)
        try shard.change([put("a", [0])], by: "team")
        #expect(try await plan.check(cluster).records == ["excluded": 1])
    }

    @Test func anUnreadableKeyspaceIsAStatedGap() async throws {
        try shard.change([put("a", [6])], by: "eve")
        var plan: Reconciliation = try await plan(.revert)
        plan.scope.unreadable = ["default"]
        let account: Account = try await plan.check(cluster)
        let limitation: String = try #require(account.limitation)
        #expect(cluster.pagesRead == 0 && account.warnings == [limitation])
        #expect(account.tasks.map { $0.hasSuffix(limitation) } == [true])
    }

    @Test func aForgedBlockOrClearedHoldIsHarmful() {
        func isHarmful(_ key: String) -> [Bool] {
            let written: RecordVersion = version(key, "{}")
            let deleted = RecordVersion(
                key: written.key, modRevision: .initial, subRevision: 0,
                timestamp: written.timestamp, kind: .deletion, actor: "eve")
            return [written, deleted].map { ServerKeys.harm(of: $0, in: .fhir) != nil }
        }
        #expect(isHarmful("$nhs-numbers/9990100000") == [true, false])
        #expect(isHarmful("$hold/Task/t/1") == [false, true])
        #expect(isHarmful("$export/1") == [false, false])
    }

    private func version(_ key: String, _ json: String, at seconds: Int64 = 0) -> RecordVersion {
        let time = HybridTimestamp(microseconds: clean.adding(seconds: seconds).microseconds)
        let record = Record(
            key: Bytes(key.utf8), value: Bytes(json.utf8), createRevision: .initial,
            modRevision: .initial, version: 1, timestamp: time)
        return RecordVersion(
            key: record.key, modRevision: .initial, subRevision: 0, timestamp: time,
            kind: .put(record))
    }

    @Test(arguments: [
        (
            "Flag/f", #"{"reference":"Task/t/_history/this-revision"}"#,
            #"{"reference":"Task/t/_history/7"}"#, true
        ),
        (
            "Flag/f", #"{"reference":"Task/t/_history/6"}"#, #"{"reference":"Task/t/_history/7"}"#,
            false
        ),
        ("Flag/f", #"{"meta":{"extension":[{"url":"urn:spine:migration"}]}}"#, "{}", true),
        ("Flag/f", #"{"meta":{"security":[{"code":"R"}]}}"#, "{}", false),
        ("Subscription/s", #"{"status":"requested"}"#, #"{"status":"error","error":"x"}"#, true),
        ("Subscription/s", #"{"status":"active"}"#, #"{"status":"off"}"#, false),
    ])
    func onlyWhatARecoveryRewritesIsIgnored(key: String, old: String, new: String, isSame: Bool) {
        #expect(RecordContent.isSame(version(key, old), version(key, new), in: .fhir) == isSame)
    }

    @Test(arguments: [true, false], [true, false])
    func aWriteDuringAWrongMergeIsDoubtful(isExcluded: Bool, isUndone: Bool) throws {
        let merges = WrongMerges(after: clean, scratch: quiet.scratch)
        func take(_ key: String, _ versions: [(json: String, seconds: Int64, isExcluded: Bool)])
            throws
        {
            for each in versions {
                try merges.take(
                    version(key, each.json, at: each.seconds),
                    of: RecordName(.fhir, Bytes(key.utf8)),
                    isBase: false, isExcluded: each.isExcluded)
            }
            try merges.finishRecord()
        }
        let about: String = #"{"subject":{"reference":"Patient/b"}}"#
        try take("Flag/before", [(about, 1, false)])
        try take("Flag/during", [(about, 3, false)])
        let link: String = #"{"link":[{"type":"replaced-by","other":{"reference":"Patient/b"}}]}"#
        try take("Patient/a", [(link, 2, isExcluded)] + (isUndone ? [("{}", 4, false)] : []))
        try take("Patient/b", [("{}", 3, false)])
        try take("Patient/c", [("{}", 3, false)])
        let differences = Differences(scratch: quiet.scratch)
        var account = Account(isForecast: true)
        try merges.report(to: differences)
        try differences.finish(into: &account, with: [], csv: nil)
        #expect(account[.doubtful] == (isExcluded || isUndone ? 2 : 0))
    }

    @Test func aReviewListKeepsAnyKeyAndRejectsATornFile() async throws {
        var random = SeededGenerator(seed: 79)
        let keys: Set<Bytes> = Set(
            (0..<200).map { count in
                (0...count % 9).map { _ in UInt8.random(in: 0...255, using: &random) }
            })
        try await withDirectory { directory in
            let (list, path) = (ReviewList(scratch: directory), "\(directory)/list")
            for key in Array(keys) + keys {
                try list.add(key, in: .fhir, reason: String(decoding: key, as: UTF8.self))
            }
            try list.write(to: path)
            var found: [Bytes] = []
            try ReviewList.read(path) { _, key, _ in found.append(key) }
            #expect(found == keys.sorted { $0.lexicographicallyPrecedes($1) })
            try Data(contentsOf: URL(fileURLWithPath: path)).dropLast().write(
                to: URL(fileURLWithPath: path))
            #expect(throws: BackupProblem.self) { try ReviewList.read(path) { _, _, _ in } }
        }
    }
}
