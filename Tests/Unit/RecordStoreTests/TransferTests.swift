import Primitives
import RecordModel
import Testing

@testable import RecordStore

/// What the simulator's transfers do not cover: bad rows, leases, retention by age and split keys.
@Suite struct TransferTests {
    @discardableResult
    private func step(_ step: TransferCommand.Step, _ shard: Shard, stamp: UInt64? = nil) throws
        -> Result<CommandResult, CommandRefusal>
    {
        let sequence = try shard.store.makeReader().transfer.sequence
        return try shard.run(
            .transfer(TransferCommand(id: "t", sequence: sequence, step)), stamp: stamp
        ).result
    }

    private func row(
        _ key: String, at revision: Int64, version: Int64 = 1, created: Int64? = nil,
        lease: Int64 = 0, second: UInt64 = 0
    ) -> Bytes {
        let record = Record(
            key: bytes(key), value: [], createRevision: Revision(created ?? revision),
            modRevision: Revision(revision), version: version,
            lease: lease, timestamp: HybridTimestamp(microseconds: second * 1_000_000))
        return VersionRow.encode(
            RecordVersion(
                key: record.key, modRevision: record.modRevision, subRevision: 0,
                timestamp: record.timestamp, kind: .put(record)))
    }

    /// The indexer proposes this before any step, so a refusal would stop a move for ever.
    @Test func aTargetCanSwitchItsIndexToCoveredTerms() throws {
        let shard = try Shard(.fhir)
        _ = try step(.begin(cursor: []), shard).get()
        let point = RestoreCommand.Point(revision: Revision(5), compactRevision: .none)
        _ = try step(.copy(rows: [], cursor: [], point), shard).get()
        #expect(try shard.store.makeReader().transfer.phase == .following)
        try shard.run(.derived(.begin(generation: 7, definition: [], replacing: 0)))
        #expect(try shard.refusal(.derived(.pack(epoch: 0, rows: 0))) == nil)
        #expect(try shard.refusal(.derived(.pack(epoch: 1, rows: 0))) == nil)
        let index = try #require(try shard.store.makeReader().derivedState())
        #expect(index.coversTerms && index.packing == nil)
    }

    private func following(_ rows: Bytes, at revision: Int64) throws -> Shard {
        let shard = try Shard()
        _ = try step(.begin(cursor: []), shard).get()
        _ = try step(
            .copy(
                rows: rows, cursor: [], .init(revision: Revision(revision), compactRevision: .none)),
            shard
        ).get()
        return shard
    }

    @Test func changesThatDoNotFollowAreRefusedWhole() throws {
        let shard = try following(row("a", at: 2), at: 2)
        let before = try dump(shard.engine, without: [.applied])
        let bad = [
            row("a", at: 4, version: 3, created: 2), row("a", at: 4),
            row("c", at: 4, version: 2, created: 3), row("c", at: 2),
            row("c", at: 6), row("", at: 4), Bytes(row("c", at: 4).dropLast()),
        ]
        for rows in bad {
            let result = try step(
                .copy(
                    rows: row("b", at: 3) + rows, cursor: [],
                    .init(revision: Revision(5), compactRevision: .none)), shard)
            guard case .failure(.transferMismatch) = result else { throw Surprise("\(result)") }
            #expect(
                try dump(shard.engine, without: [.applied]) == before
                    && shard.store.revision == Revision(2))
        }
    }

    /// `abandon` keeps its meaning for the logs of release 0.5.0.
    @Test(arguments: [TransferCommand.Step.abandon, .discard])
    func onlyADiscardedTargetStaysClosed(end: TransferCommand.Step) throws {
        let shard = try Shard()
        _ = try step(.begin(cursor: [1]), shard).get()
        _ = try step(.copy(rows: row("a", at: 2), cursor: [2], nil), shard).get()
        _ = try step(end, shard).get()
        #expect(try shard.rows(.current).isEmpty)
        #expect(
            try Shard(engine: shard.engine).refusal(put("b", "1"))
                == (end == .discard ? .closed : nil))
    }

    @Test func aFenceSurvivesARestartAndStopsLeasesFromExpiring() throws {
        let shard = try Shard()
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try step(.fence, shard)
        let restarted = try Shard(engine: shard.engine)
        #expect(try restarted.refusal(put("a", "1")) == .closed)
        #expect(
            try restarted.refusal(
                .lease(.expire(LeaseID(7), generation: LogIndex(1), term: Term(1)))) == .closed)
        #expect(try restarted.store.leases().isEmpty)
        try step(.release, restarted)
        #expect(try restarted.store.leases().map(\.id) == [LeaseID(7)])
        #expect(try restarted.refusal(put("a", "1")) == nil)
    }

    @Test func keysEndWithTheLeasesThatArrive() throws {
        let shard = try following(row("a", at: 2, lease: 7) + row("b", at: 3, lease: 8), at: 3)
        _ = try shard.store.checkRows(from: [], bytesTarget: .max)
        var extras = TransferExtras()
        extras.metadata = KeyspaceMetadata(leases: [
            Lease(id: LeaseID(7), seconds: 60, generation: .zero)
        ])
        try step(.open(extras), shard)
        _ = try shard.store.checkRows(from: [], bytesTarget: .max)
        try shard.run(.lease(.revoke(LeaseID(7))))
        #expect(
            try shard.range(RangeRequest(range: .everything)).records.map(\.key) == [bytes("b")])
    }

    @Test func aTargetOpensOnlyWithALaterTimestamp() throws {
        let shard = try following(row("a", at: 2, second: 50), at: 2)
        try step(.open(nil), shard)
        #expect(shard.store.transferPhase == .following)
        try step(.open(nil), shard, stamp: 50_000_001)
        #expect(shard.store.transferPhase == .serving)
    }

    @Test func retentionByAgeKeepsTheYoungHistoryOfAMergedShard() throws {
        // The busy half reached revision 9 long ago. The quiet half replaced a version just now, at revision 3.
        let busy = (2...9).flatMap { row("a", at: $0, version: $0 - 1, created: 2, second: 1) }
        let shard = try following(
            busy + row("b", at: 2, second: 1) + row("b", at: 3, version: 2, created: 2, second: 95),
            at: 9)
        var extras = TransferExtras()
        extras.metadata.retention = .age(seconds: 20)
        extras.metadata.merge = .init(revision: Revision(9), microseconds: 0)
        try step(.open(extras), shard, stamp: 100_000_000)
        try shard.run(.retention(.advance), stamp: 110_000_000)
        #expect(try shard.store.makeReader().history(of: bytes("b"), limit: 9).count == 2)
        #expect(try shard.store.makeReader().metadata().merge?.microseconds == 100_000_000)
        try shard.run(.retention(.advance), stamp: 120_000_000)
        #expect(try shard.store.makeReader().historyFloor == Revision(9))
    }

    @Test func retentionByRevisionsWaitsForAMerge() throws {
        let shard = try following(row("a", at: 2) + row("b", at: 90), at: 90)
        var extras = TransferExtras()
        extras.metadata.retention = .revisions(2)
        extras.metadata.merge = .init(revision: Revision(90), microseconds: 0)
        try step(.open(extras), shard)
        for floor in [0, 90] as [Int64] {
            try shard.run(put("c", "v"))
            try shard.run(.retention(.advance))
            #expect(try shard.store.makeReader().historyFloor == Revision(floor))
        }
    }

    @Test func aFollowerKeepsWhatItsOwnBackupsHoldAndIsNoRestore() throws {
        let shard = try following(row("a", at: 2), at: 2)
        try shard.run(
            .retention(
                .hold(name: bytes("spine/backup-archive"), revision: Revision(2), seconds: 60)))
        let gaps = try #require(
            SkippedRevisions([.init(point: Revision(2), resumed: Revision(50))]))
        let point = RestoreCommand.Point(
            revision: Revision(51), compactRevision: Revision(51), historyFloor: Revision(51),
            skippedRevisions: gaps)
        _ = try step(.copy(rows: row("b", at: 51), cursor: [], point), shard).get()
        let reader = try shard.store.makeReader()
        #expect(
            reader.historyFloor == Revision(2) && reader.skippedRevisions == gaps
                && reader.restoreMark == .none)
    }

    @Test func aSplitKeyStartsAPartitionWithKeysOnBothSides() throws {
        func splitKey(_ keys: [String], _ rule: PartitionRule) throws -> Bytes? {
            let shard = try Shard()
            for key in keys { try shard.run(put(key, "v")) }
            return try shard.store.makeReader().page(.splitKey(rule)).nextKey
        }
        let rule = PartitionRule.segments(count: 1, separator: 0x2F)
        #expect(try splitKey(["a", "b", "c", "d"], .wholeKey) == bytes("c"))
        #expect(try splitKey(["a/1", "b/1", "b/2", "b/3"], rule) == bytes("b/"))
        #expect(try splitKey(["a/1", "a/2", "a/3", "a/4", "c/1"], rule) == bytes("c/"))
        #expect(try splitKey(["a/1", "a/2"], rule) == nil)
        #expect(try splitKey(["a"], .wholeKey) == nil)
        #expect(try splitKey([], .wholeKey) == nil)
    }

    @Test func historyCountsTowardsTheSplitKey() throws {
        let shard = try Shard()
        func splitKey() throws -> Bytes? {
            try shard.store.makeReader().page(.splitKey(.wholeKey)).nextKey
        }
        for key in ["a", "b", "c", "d"] { try shard.run(put(key, "v")) }
        for key in ["a", "b", "c", "d"] {
            try shard.run(.deleteRange(DeleteRangeRequest(range: .key(bytes(key)))))
        }
        #expect(try splitKey() == bytes("c"))
        for _ in 0..<20 { try shard.run(put("a", "v")) }
        #expect(try splitKey() == bytes("b"))
    }
}
