import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// A restore's jump in revisions, the skipped range, and the rollback.
@Suite struct RevisionJumpTests {
    /// A time in 2026, in microseconds.
    private static let now: UInt64 = 1_790_000_000_000_000
    private static let resumed = Revision(Int64(now))
    private static let compacted = CommandRefusal.compacted(floor: resumed)

    /// Stands at revision 4, with three versions of `a`.
    private func source() throws -> Shard {
        let shard = try Shard(.fhir)
        for value in ["1", "2", "3"] { try shard.run(put("a", value)) }
        return shard
    }

    /// Begin, rows and finish.
    private func loading(_ source: Shard) throws -> [Command.Body] {
        let reader = try source.store.makeReader()
        var export = try reader.exportRows()
        let rows = try export.nextRows(maxBytes: 1 << 20)
        let point = RestoreCommand.Point(
            revision: reader.revision, compactRevision: reader.compactRevision,
            skippedRevisions: reader.skippedRevisions)
        return [
            .restore(.begin(restoreID: "r", point, keepsOtherRestore: true)),
            .restoreRows(restoreID: "r", sequence: 0, rows: rows),
            .restoreFinish(restoreID: "r", rowCount: export.count, digest: export.digest),
        ]
    }

    private func activation(at clock: UInt64 = now) -> Command.Body {
        .restore(.activate(restoreID: "r", clockMicroseconds: clock))
    }

    private func restored(
        _ source: Shard, clock: UInt64 = now, stamp: UInt64? = nil
    ) throws -> Shard {
        let shard = try Shard(.fhir)
        for body in try loading(source) { #expect(try shard.refusal(body) == nil) }
        #expect(try shard.refusal(activation(at: clock), stamp: stamp ?? clock) == nil)
        return shard
    }

    private func range(at revision: Int64) -> Operation {
        .range(RangeRequest(range: .everything, revision: Revision(revision)))
    }

    @Test func historyStaysReadableAndSkippedRevisionsDoNot() throws {
        let shard = try restored(source())
        #expect(shard.store.revision == Self.resumed)
        #expect(shard.store.restoreProgress.resumedRevision == Self.resumed)
        #expect(shard.store.compactRevision == .none)
        #expect(try shard.run(put("a", "4")).revision == Self.resumed.next)
        // A repeated activation does not jump again.
        try shard.run(activation(at: Self.now + 500), stamp: Self.now + 500)
        #expect(shard.store.revision == Self.resumed.next)

        let reopened = try Shard(.fhir, engine: shard.engine)
        let reader = try reopened.store.makeReader()
        for (revision, value) in [(Revision(2), "1"), (Revision(4), "3"), (Self.resumed, "3")] {
            #expect(try reader.record(bytes("a"), at: revision)?.value == bytes(value))
        }
        #expect(try reader.history(of: bytes("a"), limit: 9).count == 4)
        #expect(try reader.version(of: bytes("a"), at: Revision(5)) == nil)
        for skipped in [5, Self.resumed.rawValue - 1] {
            #expect(try reopened.refusal(range(at: skipped)) == Self.compacted)
            #expect(try reopened.refusal(.compact(through: Revision(skipped))) == Self.compacted)
            #expect(throws: RecordReadFailure.refused(Self.compacted)) {
                try reader.record(bytes("a"), at: Revision(skipped))
            }
        }
    }

    @Test func restoresOfRestoresKeepEveryGap() throws {
        let first = try restored(source())
        try first.run(.operation(put("a", "4")), stamp: Self.now + 1)
        let second = try restored(first, clock: Self.now + 1_000)
        #expect(second.store.revision.rawValue == Self.resumed.rawValue + 1_000)
        #expect(try second.refusal(range(at: 5)) == Self.compacted)
        #expect(try second.refusal(range(at: Self.resumed.rawValue + 1)) == nil)
        #expect(
            try second.refusal(range(at: Self.resumed.rawValue + 2))
                == .compacted(floor: second.store.revision))
    }

    @Test func aGroupSnapshotCarriesTheGapAndTheDigestCoversIt() throws {
        let shard = try restored(source())
        let replica = try Shard(.fhir)
        let installation = try GroupSnapshotTests.copy(shard, to: replica)
        #expect(installation.changes.skippedRevisions == shard.store.skippedRevisions)
        #expect(replica.store.effectDigest == shard.store.effectDigest)
        #expect(try replica.refusal(range(at: 5)) == Self.compacted)
        let later = try restored(source(), clock: Self.now + 1)
        #expect(later.store.effectDigest != shard.store.effectDigest)
    }

    @Test func wrongClocksStillGiveDistinctRevisionsBelowTheLimit() throws {
        let first = try restored(source())
        // Behind the point's revision, never set, and absurdly far ahead; the stamps are all equal.
        let clocks = [Self.now - 9_000_000, Self.now - 1_000_000, 60_000_000, 1 << 60]
        let revisions = try clocks.map {
            try restored(first, clock: $0, stamp: 1 << 61).store.revision.rawValue
        }
        #expect(Set(revisions).count == clocks.count)
        #expect(revisions.allSatisfy { $0 >= Self.resumed.rawValue + 1 << 40 && $0 < 1 << 53 })
        // The entry's timestamp bounds a proposer whose clock is ahead.
        let bounded = try restored(source(), clock: Self.now + 1 << 45, stamp: Self.now)
        #expect(bounded.store.revision == Self.resumed)

        let point = RestoreCommand.Point(revision: Revision(1 << 53), compactRevision: .none)
        let shard = try Shard(.fhir)
        let begin = RestoreCommand.begin(restoreID: "r", point, keepsOtherRestore: true)
        #expect(try shard.refusal(.restore(begin)) != nil)
        #expect(shard.store.restoreProgress.phase == .none)
    }

    @Test func retentionByRevisionsDoesNotCountSkippedOnes() throws {
        let shard = try restored(source())
        try shard.run(put("a", "4"))
        let set = Command.Body.retention(.set(.revisions(2), erasesHistory: true))
        let applied = try shard.store.apply([entry(shard.store.appliedIndex.rawValue + 1, set)])
        #expect(
            applied.first?.auditEvents == [
                .retentionSet(previous: .all, new: .revisions(2), erasesHistory: true),
                .historyFloorRaised(previous: .none, new: Revision(3)),
            ])
        try shard.removeAll()
        #expect(try shard.store.makeReader().history(of: bytes("a"), limit: 9).count == 3)
        // Garbage collection crosses the gap in one step.
        for value in ["5", "6"] { try shard.run(put("a", value)) }
        try shard.run(.retention(.advance))
        #expect(try shard.store.removeSuperseded().through == Self.resumed.next)
    }

    @Test func aFeedCrossesTheGapButDoesNotResumeInIt() throws {
        let shard = try restored(source())
        try shard.run(put("a", "4"))
        let reader = try shard.store.makeReader()
        var read = ChangeRead(
            from: VersionPosition(revision: Revision(5), subRevision: 0), range: .everything,
            parts: .everything)
        #expect(try reader.changes(read).changes.map(\.modRevision) == [Self.resumed.next])
        read.isClientPosition = true
        #expect(throws: RecordReadFailure.refused(Self.compacted)) { try reader.changes(read) }
    }

    @Test(arguments: [false, true])
    func aWatchThatResumesInTheGapIsCancelled(isCreatedEarly: Bool) throws {
        let shard = try Shard(.fhir)
        var hub = WatchHub(
            revision: .initial, compactRevision: .none, progressNanoseconds: 1 << 30, seed: 1)
        let stream = WatchStreamID(1)
        hub.streamOpened(stream)
        func watch() {
            for start in [4, 5, 900, Self.resumed.rawValue] {
                hub.requested(
                    WatchRequest(range: .everything, start: Revision(start), id: start),
                    on: stream, current: shard.store.watchableRevision)
            }
        }
        func settle() throws {
            while let read = hub.nextRead() { hub.wasRead(try shard.store.makeReader().read(read)) }
            hub.checkInvariants()
        }
        if isCreatedEarly { watch() }
        for body in try loading(source()) + [activation(), .operation(put("a", "4"))] {
            let next = entry(shard.store.appliedIndex.rawValue + 1, body, stamp: Self.now)
            hub.applied(try shard.store.applySome([next], capturing: true).changes)
            try settle()
        }
        if !isCreatedEarly { watch() }
        try settle()
        var cancelled: [Int64: Revision] = [:]
        var seen: [Int64: [Revision]] = [:]
        for effect in hub.takeEffects() {
            if case .compacted(_, let watch, let floor) = effect { cancelled[watch] = floor }
            if case .events(let delivery) = effect {
                seen[delivery.watch, default: []] += delivery.events.map(\.revision)
            }
        }
        #expect(cancelled == [5: Self.resumed, 900: Self.resumed])
        let write = Self.resumed.next
        #expect(seen == [4: [Revision(4), write], Self.resumed.rawValue: [write]])
    }

    @Test(arguments: 1...3)
    func anAbortLeavesTheKeyspaceAsItWas(steps: Int) throws {
        let shard = try Shard(.fhir)
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try shard.run(.retention(.hold(name: bytes("h"), revision: nil, seconds: 60)))
        try shard.run(.compact(through: .initial))
        let before = try dump(shard.engine, without: [.applied, .removal])
        for body in try loading(source()).prefix(steps) { #expect(try shard.refusal(body) == nil) }
        let reopened = try Shard(.fhir, engine: shard.engine)
        #expect(try reopened.store.leases().map(\.id) == [LeaseID(7)])
        try reopened.run(.restore(.abort(restoreID: "another")))
        #expect(reopened.store.restoreProgress.phase != .none)
        try reopened.run(.restore(.abort(restoreID: "r")))
        #expect(try dump(shard.engine, without: [.applied, .removal]) == before)
        #expect(reopened.store.compactRevision == .initial)
        #expect(try reopened.run(put("a", "1")).revision == Revision(2))
    }

    @Test func anActiveRestoreHasNoLeasesAndCannotBeAborted() throws {
        let shard = try Shard(.fhir)
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        for body in try loading(source()) { try shard.run(body) }
        let point = RestoreCommand.Point(revision: .initial, compactRevision: .none)
        let other = RestoreCommand.begin(restoreID: "other", point, keepsOtherRestore: true)
        #expect(try shard.refusal(.restore(other)) != nil)
        try shard.run(activation(), stamp: Self.now)
        #expect(try shard.store.leases().isEmpty)
        #expect(try shard.refusal(.restore(.abort(restoreID: "r"))) != nil)
        #expect(try shard.store.makeReader().record(bytes("a"))?.version == 3)
    }
}
