import BackupRepository
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryUndo

/// The default plan for an archive with 400 records under `a/` and 100 under `b/`, in intervals of 100 seconds.
@Suite struct IncidentTests {
    private let archive: Archive
    private let value: Bytes = Bytes("one tablet a day".utf8)
    private let revert: String? = Authorship(author: "team", .revert).stored

    init() async throws {
        archive = try Archive()
        try await archive.point()
        try write("a", 0..<400)
        try write("b", 0..<100)
        nextInterval()
    }

    private func nextInterval() {
        let width: UInt64 = 100_000_000
        archive.shard.now = UTCTime(
            microseconds: (archive.shard.now.microseconds / width + 1) * width)
    }

    private func write(
        _ group: String, _ numbers: Range<Int>, _ other: Bytes? = nil, by actor: String? = nil
    ) throws {
        try archive.shard.change(numbers.map { put("\(group)/\($0)", other ?? value) }, by: actor)
    }

    private func delete(_ group: String, _ numbers: Range<Int>, by actor: String?) throws {
        try archive.shard.change(
            numbers.map {
                .deleteRange(DeleteRangeRequest(range: .key(Bytes("\(group)/\($0)".utf8))))
            }, by: actor)
    }

    private func examine(seconds: Int64 = 100) async throws -> (Timeline, Incident) {
        try await archive.segment()
        let timeline: Timeline = try await archive.timeline(seconds: seconds)
        let incident: Incident = try Incident(
            .init(timeline), time: nil, given: Exclusions(), trustedEnd: archive.shard.now)
        return (timeline, incident)
    }

    private func excluded(_ incident: Incident) -> [String?] {
        incident.exclusions.rules.map(\.actor)
    }

    @Test func everySubstantialAuthorIsExcludedAndARoutineOneIsNot() async throws {
        for round in 0..<5 {
            nextInterval()
            try delete("a", 12 * round..<12 * round + 12, by: "clinic")
            try write("a", 400 + 12 * round..<412 + 12 * round, by: "clinic")
        }
        try delete("a", 100..<180, by: "mallory")
        try delete("a", 200..<240, by: "eve")
        try delete("a", 300..<306, by: "bob")
        let (_, incident) = try await examine()
        #expect(excluded(incident) == ["eve", "mallory"])
        #expect(
            incident.warnings.contains {
                $0.hasPrefix("bob is not excluded") && $0.contains("deletions: 6")
            })
    }

    @Test func aSlowAuthorIsFoundBesideAFastOne() async throws {
        for round in 0..<12 {
            try delete("a", 25 * round..<25 * round + 25, by: "mallory")
            try delete("b", round..<round + 1, by: "eve")
            nextInterval()
        }
        #expect(excluded(try await examine().1) == ["eve", "mallory"])
    }

    @Test func anAuthorWhoSpreadsTheDamageOverGroupsIsFound() async throws {
        for number in 0..<30 { try write("g\(number)", 0..<1) }
        nextInterval()
        try delete("a", 0..<40, by: "mallory")
        for number in 0..<30 { try delete("g\(number)", 0..<1, by: "eve") }
        #expect(excluded(try await examine().1) == ["eve", "mallory"])
    }

    @Test func damageWithoutAnAuthorIsNotBlamedOnABystander() async throws {
        try delete("a", 0..<40, by: nil)
        try delete("a", 40..<41, by: "clinic")
        #expect(excluded(try await examine().1) == [nil])
    }

    @Test func markedWritesAreListedAndAreNoAttack() async throws {
        try write("c", 0..<20, by: "mallory")
        nextInterval()
        try delete("c", 0..<20, by: revert)
        let origin: Authorship.Origin = .init(revision: Revision(2), time: epoch)
        try delete(
            "a", 0..<40, by: Authorship(author: "clinic", .replay(origin, first: origin)).stored)
        let (timeline, incident) = try await examine()
        #expect(timeline.outliers.isEmpty && incident.exclusions.rules.isEmpty)
        #expect(incident.clean == archive.shard.now)
        for text in ["deletions: 20, by team", "deletions: 40, by clinic"] {
            #expect(incident.warnings.contains { $0.hasPrefix("marked as") && $0.contains(text) })
        }
        let marked = AuthorTimeline(timeline).authors.filter(\.isRecovery)
        #expect(marked.map(\.name) == ["team", "clinic"])
        #expect(marked.map(\.deletions) == [[0, 0, 20], [0, 0, 40]])
    }

    @Test(arguments: [true, false])
    func anAttackIsOverOnlyIfARevertBringsTheContentBack(isHonest: Bool) async throws {
        try delete("a", 0..<40, by: "mallory")
        nextInterval()
        try write("a", 0..<40, isHonest ? nil : [1], by: revert)
        try delete("b", 0..<30, by: "eve")
        let attack: UTCTime = archive.shard.now
        let (timeline, incident) = try await examine()
        #expect(excluded(incident) == (isHonest ? ["eve"] : ["eve", "mallory"]))
        #expect((incident.clean == attack.adding(microseconds: -1)) == isHonest)
        #expect(timeline.notes.contains { $0.contains("a revert has undone") } == isHonest)
    }

    @Test func theLastCleanMomentIsNotBetweenAnAttackAndItsRevert() async throws {
        try delete("a", 0..<40, by: "mallory")
        let attack: UTCTime = archive.shard.now
        try delete("b", 0..<30, by: "eve")
        try write("a", 0..<40, by: revert)
        let (timeline, incident) = try await examine()
        #expect(timeline.lastClean == attack.adding(microseconds: -1))
        #expect(excluded(incident) == ["eve"])
        #expect(incident.warnings.contains { $0.contains("a later revert undid") })
    }

    @Test func expungesAreListedByAuthorEvenWithARevertsMark() async throws {
        try archive.shard.run(.expunge(key: Bytes("a/1".utf8)), by: revert)
        let time: UTCTime = archive.shard.now
        #expect(
            try await examine().1.expunges == [
                .init(actor: "team", keyspace: "default", count: 1, first: time, last: time)
            ])
    }

    @Test func theAuthorTimelineIsBoundedAndLosesNoChange() async throws {
        for number in 0..<30 { try write("c", 2 * number..<2 * number + 2, by: "user\(number)") }
        try delete("a", 0..<1, by: "mallory")
        let drawn = AuthorTimeline(try await examine(seconds: 1).0, preferring: ["mallory"])
        #expect(drawn.authors.count == 21 && drawn.intervalSeconds == 2)
        #expect(drawn.authors.allSatisfy { $0.writes.count == 66 && $0.deletions.count == 66 })
        #expect(drawn.authors.flatMap(\.writes).reduce(0, +) == 560)
        #expect(drawn.authors[0].name == "mallory" && drawn.authors[0].deletions.last == 1)
    }

    @Test func ordinaryWritersDoNotCrowdOutAHarmfulOne() {
        var tally: ActorTally = ActorTally()
        for number in 0...ActorTally.actorsMax { tally.add(.init(name: "\(number)", writes: 1)) }
        tally.add(.init(name: "mallory", deletes: 1, harms: [.massDeletion: .init(count: 1)]))
        #expect(tally.shares(by: \.harmful).map(\.name) == ["mallory"] && tally.others.writes == 1)
    }

    @Test func aRemovedLastManifestIsAWarningAndAGap() async throws {
        try await archive.segment()
        let clean: UTCTime = archive.shard.now
        try write("c", 0..<1)
        try await archive.segment()
        #expect(try await archive.chain().doubtfulTail == nil)
        archive.bucket.destroy(ChainManifest.key(3))
        let chain: Chain = try await archive.chain()
        let warning: String = try #require(chain.doubtfulTail)
        #expect(chain.warnings.contains(warning) && chain.lostTail == nil)
        let end: UTCTime = try #require(chain.spans.last?.end)
        let account: Account = try await Reconciliation(
            .init(.restore, clean: end, until: end, rules: [], repository: ""), in: chain,
            identities: [archive.identity], workspace: quiet
        ).forecast()
        #expect(account.gaps.map(\.reason) == [warning])
        let later: LaterTransactions = try await LaterReader(
            identities: [archive.identity], workspace: quiet
        ).transactions(after: clean, in: chain)
        #expect(later.gaps.map(\.reason) == [warning])
    }
}
