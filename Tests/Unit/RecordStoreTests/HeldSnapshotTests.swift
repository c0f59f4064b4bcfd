import Primitives
import RecordModel
import RecordStore
import Testing

/// One group's side of a held snapshot (docs/client/snapshots.md).
@Suite struct HeldSnapshotTests {
    private func opening(_ id: UInt64, seconds: Int64 = 60) -> Command.Body {
        .retention(.openSnapshot(.init(id), seconds: seconds))
    }

    private func open(_ id: UInt64, in shard: Shard) throws -> HeldSnapshot {
        guard case .held(let hold) = try shard.run(opening(id)).result.get() else {
            throw Surprise("a snapshot has another command's result")
        }
        return HeldSnapshot(
            id: .init(id), keyspace: .default, expiry: hold.expiry,
            cursor: ShardCursor(.init(.everything, revision: hold.revision)))
    }

    /// nil if the snapshot has ended.
    private func contents(_ snapshot: HeldSnapshot, _ shard: Shard) throws -> [String]? {
        try shard.store.makeReader().at(snapshot)?
            .records(in: .everything, limit: 9, bytesMax: 9_999, .everything).records.map(shown)
    }

    @Test func aLateDuplicateDoesNotMoveTheHold() throws {
        let shard = try Shard()
        try shard.run(put("a", "1"))
        let snapshot = try open(1, in: shard)
        try shard.run(put("a", "2"))
        #expect(try open(1, in: shard) == snapshot)
        try shard.run(.compact(through: Revision(3)))
        try shard.removeAll()
        #expect(try contents(snapshot, shard) == ["a=1"])
        try shard.run(.retention(.closeSnapshot(snapshot.id)))
        _ = try open(1, in: shard)
        #expect(try contents(snapshot, shard) == nil)
    }

    @Test func snapshotsLeaveHoldsForBackups() throws {
        let shard = try Shard()
        for id in 0..<UInt64(HeldSnapshot.holdsMax) { _ = try open(id, in: shard) }
        #expect(try shard.refusal(opening(99)) == .tooManyHolds(limit: HeldSnapshot.holdsMax))
        let archive = RetentionCommand.hold(
            name: RetentionHold.archiveName, revision: nil, seconds: 9)
        #expect(try shard.refusal(.retention(archive)) == nil)
        #expect(try shard.store.makeReader().metadata().holds == [])
        #expect(try shard.refusal(opening(99, seconds: 3_601), stamp: 61_000_000) == .holdInvalid)
        #expect(try shard.refusal(opening(99), stamp: 61_000_000) == nil)
    }

    @Test(arguments: [nil, "ada"] as [String?])
    func onlyARevertThatWritesEndsASnapshot(author: String?) throws {
        let (shard, revert) = (try Shard(), Authorship(author: author, .revert).stored)
        let snapshot = try open(1, in: shard)
        try shard.run(.operation(put("a", "1")), by: "revert")
        try shard.run(.operation(delete("absent")), by: revert)
        #expect(try contents(snapshot, shard) == [])
        try shard.run(.operation(delete("a")), by: revert)
        #expect(try contents(snapshot, shard) == nil)
    }

    @Test func aRestoreEndsTheSnapshotsOfTheEmptyKeyspace() throws {
        let shard = try Shard()
        _ = try open(1, in: shard)
        try shard.run(.restoreBegin(restoreID: "r", revision: Revision(5), compactRevision: .none))
        #expect(try shard.rows(.holds).isEmpty)
    }

    @Test func aFencedGroupNeitherOpensNorCloses() throws {
        let shard = try Shard()
        let snapshot = try open(1, in: shard)
        try shard.run(.transfer(TransferCommand(id: "t", sequence: 0, .fence)))
        #expect(try shard.refusal(opening(2)) == .closed)
        #expect(try shard.refusal(.retention(.closeSnapshot(snapshot.id))) == .closed)
    }

    @Test(arguments: [nil, "ada"] as [String?]) func theCommandsNeedLevelFive(actor: String?) {
        for body in [opening(1), .retention(.closeSnapshot(.init(1)))] {
            #expect(entry(1, body, by: actor).semantics == ClusterLevel.five.semantics)
        }
    }
}
