import BackupRepository
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRepository

/// Each way of destroying 40 records, and what a gap in the archive does to the timeline.
@Suite struct DamageTests {
    private let archive: Archive
    private let keys = (10..<50).map { "script/\($0)" }
    /// When the records were written.
    private let written: UTCTime
    private var shard: Shard { archive.shard }

    init() async throws {
        archive = try Archive()
        try await archive.point()
        try archive.shard.change(keys.map { put($0, Bytes("one tablet a day, for \($0)".utf8)) })
        try await archive.segment()
        written = archive.shard.now
    }

    private func delete(_ key: String) -> RecordModel.Operation {
        .deleteRange(DeleteRangeRequest(range: .prefix(Bytes(key.utf8))))
    }

    /// The next entry is a second later.
    private var beforeNextEntry: UTCTime { shard.now.adding(microseconds: 999_999) }

    @discardableResult
    private func expect(_ kinds: Set<Outlier.Kind>, clean: UTCTime, seconds: Int64 = 1) async throws
        -> Timeline
    {
        try await archive.segment()
        let timeline = try await archive.timeline(seconds: seconds)
        #expect(Set(timeline.outliers.map(\.kind)) == kinds)
        #expect(timeline.lastClean == clean)
        _ = try await archive.source(.time(clean))
        return timeline
    }

    /// Starts the archive again with a point, as after a split or an outage.
    private func skipToNewPoint(compacting: Bool) async throws {
        try shard.change([put("other", [1])])
        archive.position = try shard.store.makeReader().revision
        if compacting { try shard.run(.compact(through: archive.position)) }
        try await archive.point()
        try shard.change([put("other", [2])])
    }

    @Test func aLostPackIsAGapAndEarlierDamageIsStillFound() async throws {
        let clean = beforeNextEntry
        try shard.change([delete("script/")])
        try await archive.segment()
        try shard.change([put("later", [1])])
        let lost = try await archive.segment()
        try shard.change([put("last", [1])])
        try await archive.segment()
        archive.bucket.destroy(try #require(lost.packs.first).key)
        let timeline = try await archive.timeline()
        #expect(Set(timeline.outliers.map(\.kind)) == [.massDeletion])
        #expect(timeline.lastClean == clean)
        #expect(timeline.gaps.map(\.unexamined) == [["default"]])
        #expect(timeline.notes.contains { $0.contains("the pack is missing") })
    }

    @Test(arguments: [1, 86_400] as [Int64])
    func aRangeDeletionIsFoundEvenInTheIntervalOfTheCreates(seconds: Int64) async throws {
        let clean = beforeNextEntry
        try shard.change([delete("script/")])
        try await expect([.massDeletion], clean: clean, seconds: seconds)
    }

    @Test(arguments: ["", "x", "this record has been withdrawn by its owner"])
    func overwritesThatKeepNothingAreFound(value: String) async throws {
        let clean = beforeNextEntry
        try shard.change(keys.map { put($0, Bytes(value.utf8)) })
        try await expect([.overwrite], clean: clean)
    }

    @Test func slowDeletionIsDatedFromItsFirstDelete() async throws {
        let clean = beforeNextEntry
        for key in keys.prefix(12) {
            try shard.change([delete(key)])
            try shard.change([put("heartbeat", [1])])
        }
        try await expect([.massDeletion], clean: clean)
    }

    @Test func aQueueThatGrowsAndDrainsIsNoSlowDeletion() async throws {
        for number in 100..<130 {
            try shard.change([
                put("queue/\(number)", [1]), put("queue/\(number + 100)", [1]),
                delete("queue/\(number - 1)"),
            ])
        }
        for number in 200..<220 { try shard.change([delete("queue/\(number)")]) }
        try await expect([], clean: shard.now)
    }

    @Test func aLeaseIsDatedFromItsAttachmentAndBlamedOnItsAuthor() async throws {
        try shard.run(.lease(.grant(LeaseID(1), seconds: 3)))
        let clean = beforeNextEntry
        try shard.change(
            keys.map { put($0, Bytes("one tablet a day".utf8), lease: 1) }, by: "mallory")
        try await expect([.leased], clean: clean)
        try shard.run(.lease(.revoke(LeaseID(1))))
        let timeline = try await expect([.leased, .massDeletion], clean: clean)
        #expect(timeline.outliers.allSatisfy { $0.actors == ["mallory"] })
    }

    @Test(arguments: ["ann", "mallory"])
    func revokingALeaseCountsOnlyIfItIsAnotherUsers(user: String) async throws {
        try shard.run(.lease(.grant(LeaseID(1), seconds: 60)))
        try shard.change((0..<20).map { put("lock/\($0)", [1], lease: 1) }, by: "ann")
        let clean = beforeNextEntry
        try shard.run(.lease(.revoke(LeaseID(1))), by: user)
        if user == "mallory" {
            try await expect([.massDeletion], clean: clean)
        } else {
            let notes = try await expect([], clean: shard.now).notes
            #expect(
                notes == ["records deleted under a lease in default: 20, first at \(shard.now)"])
        }
    }

    @Test func anExpungeDoesNotHideTheOverwriteBeforeIt() async throws {
        let clean = beforeNextEntry
        try shard.change(keys.map { put($0, []) })
        try await archive.segment()
        for key in keys { try shard.run(.expunge(key: Bytes(key.utf8))) }
        try await expect([.overwrite, .expunge, .massDeletion], clean: clean)
    }

    @Test func aShorterRetentionIsAnOutlierAndACompactionIsANote() async throws {
        try shard.run(.compact(through: Revision(2)))
        try shard.run(.retention(.set(.all, erasesHistory: false)))
        let notes = try await expect([], clean: shard.now).notes
        #expect(
            notes == [
                "compaction or retention erased replaced versions in default, first after \(written)"
            ])
        let clean = shard.now
        try shard.run(.retention(.set(.revisions(1), erasesHistory: true)))
        try await expect([.retention], clean: clean)
    }

    @Test func damageBeforeAGapIsCountedOnce() async throws {
        let clean = beforeNextEntry
        try shard.change([delete("script/1"), delete("script/2")])
        try await archive.segment()
        try await skipToNewPoint(compacting: false)
        let timeline = try await expect([.massDeletion], clean: clean)
        #expect(timeline.outliers.map(\.count) == [20])
    }

    @Test(arguments: [false, true])
    func damageWithinAGapIsFound(isCompacted: Bool) async throws {
        try shard.change([delete("script/1")] + keys.suffix(10).map { put($0, []) })
        try await skipToNewPoint(compacting: isCompacted)
        let timeline = try await expect([.massDeletion, .overwrite], clean: written)
        #expect(timeline.outliers.filter { $0.group == "script" }.map(\.count) == [10, 10])
        #expect(timeline.gaps.map(\.unexamined) == [isCompacted ? ["default"] : []])
    }

    @Test(arguments: [false, true])
    func noMomentAfterAnUnexaminedGapIsClean(isCompacted: Bool) async throws {
        try await skipToNewPoint(compacting: isCompacted)
        let timeline = try await expect([], clean: isCompacted ? written : shard.now)
        #expect(timeline.gaps.map(\.from) == [written])
        #expect(try await archive.timeline(from: shard.now).lastClean == shard.now)
    }
}
