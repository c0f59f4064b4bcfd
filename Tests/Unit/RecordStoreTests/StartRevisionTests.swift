import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// A keyspace whose name has been used before. Clients may hold any revision below `start`.
@Suite struct StartRevisionTests {
    private static let start = Revision(1_790_000_000_000_000)
    private static let compacted = RecordReadFailure.refused(.compacted(floor: start))

    private func feed(_ shard: Shard, from revision: Int64, _ subRevision: UInt32 = 0) throws
        -> [Revision]
    {
        var read = ChangeRead(
            from: VersionPosition(revision: Revision(revision), subRevision: subRevision),
            range: .everything, parts: .everything)
        read.isClientPosition = true
        return try shard.store.makeReader().changes(read).changes.map(\.modRevision)
    }

    @Test func theFirstChangeSkipsToTheStart() throws {
        let shard = try Shard(startRevision: Self.start)
        #expect(try shard.run(delete("absent")).revision == .initial)
        #expect(try shard.run(put("a", "1")).revision == Self.start.next)
        let reopened = try Shard(engine: shard.engine, startRevision: Self.start)
        #expect(try reopened.run(put("a", "2")).revision == Self.start.next.next)
        let reader = try reopened.store.makeReader()
        #expect(try reader.record(bytes("a"))?.createRevision == Self.start.next)
        #expect(try reader.record(bytes("a"), at: .initial) == nil)
        #expect(throws: Self.compacted) { try reader.record(bytes("a"), at: Revision(2)) }
        #expect(!reader.hasRestoredRecords)
    }

    @Test(arguments: [false, true]) func oldPositionsAreRejected(isWritten: Bool) throws {
        let shard = try Shard(startRevision: Self.start)
        if isWritten { try shard.run(put("a", "1")) }
        for revision: Int64 in [3, 22, Self.start.rawValue - 1] {
            #expect(throws: Self.compacted) { try feed(shard, from: revision) }
            #expect(throws: Self.compacted) {
                try shard.store.makeReader().refuseSkipped(Revision(revision))
            }
        }
        #expect(throws: Self.compacted) { try feed(shard, from: 2, 1) }
        // These positions have seen no change of any keyspace.
        for revision: Int64 in [1, 2, Self.start.rawValue] {
            #expect(try feed(shard, from: revision) == (isWritten ? [Self.start.next] : []))
        }
    }

    @Test func aRestoreFillsItAndAnAbortKeepsTheStart() throws {
        let shard = try Shard(startRevision: Self.start)
        let point = RestoreCommand.Point(revision: Revision(4), compactRevision: .none)
        let begin = RestoreCommand.begin(restoreID: "r", point, keepsOtherRestore: true)
        #expect(try shard.refusal(.restore(begin)) == nil)
        #expect(try shard.refusal(.restore(.abort(restoreID: "r"))) == nil)
        #expect(try shard.run(put("a", "1")).revision == Self.start.next)
    }
}
