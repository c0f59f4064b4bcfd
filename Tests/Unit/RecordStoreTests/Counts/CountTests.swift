import Primitives
import RecordModel
import StorageEngine
import Synchronization
import Testing

@testable import RecordStore

/// The count in etcd's answers: whatever a shard remembers, it is that of a walk.
@Suite struct CountTests {
    /// So that few keys make many parts, and few changes are remembered.
    static func small(
        recentBytesMax: Int = 4 << 20, keptEveryBytes: Int = 64 << 20
    ) -> KeyCountLimits {
        var limits = KeyCountLimits()
        limits.keysWalked = 2
        limits.changesTakenBack = 30
        limits.keysPerPart = 5
        limits.partsMax = 40
        limits.rowBytesMax = 30
        limits.recentBytesMax = recentBytesMax
        limits.keptEveryBytes = keptEveryBytes
        return limits
    }

    /// A read that wants all records looks at each of them.
    static func compare(
        _ reader: RecordReader, _ range: KeyRange, limit: Int = 1, at past: Revision? = nil
    ) throws {
        var request = RangeRequest(range: range, revision: past)
        let walked = try reader.range(request).records.count
        request.limit = limit
        let page = try reader.range(request).count
        request.countOnly = true
        let counted = try reader.range(request).count
        try #require(
            counted == walked && page == walked,
            "\(range) at \(past ?? reader.revision): \(counted), \(page), not \(walked)")
    }

    private static func shard(keys count: Int) throws -> Shard {
        let shard = try Shard()
        let entries = (1...count).map {
            entry(UInt64($0), .operation(put("k\(10_000 + $0)", "")))
        }
        _ = try shard.store.apply(entries)
        return shard
    }

    @Test(arguments: 41...44 as ClosedRange<UInt64>)
    func everyCountIsThatOfAWalk(seed: UInt64) throws {
        print("seed \(seed)")
        let recentBytesMax = seed % 2 == 0 ? 20_000 : 4 << 20
        var world = try CountWorld(
            seed: seed, counting: Self.small(recentBytesMax: recentBytesMax))
        for _ in 0..<250 { try world.step() }
        #expect(world.refusals > 0 && world.installations > 0 && world.transactions > 50)
        #expect(world.momentsKnown > 50, "nothing was learned")
    }

    /// Each key that an iterator comes to is one call of the engine, so that calls tell how far it went.
    @Test func whatWasCountedIsNotWalkedAgain() throws {
        let count = 6_000
        let shard = try Self.shard(keys: count)
        let first = RangeRequest(range: .prefix(bytes("k")), limit: 1)
        #expect(try shard.range(first).count == count)
        try shard.run(put("k10500/1", ""))

        shard.engine.inject(.inputOutput("too far"), at: .iterate, after: 3_000)
        #expect(try shard.range(first).count == count + 1)
        let next = RangeRequest(
            range: KeyRange(lower: bytes("k13000") + [0], end: .before(bytes("l"))), limit: 1)
        #expect(try shard.range(next).count == 3_000)
    }

    /// Whatever a crash has taken, and compactions have removed, since it was kept: with each batch, or with
    /// some.
    @Test(arguments: 61...66 as ClosedRange<UInt64>)
    func whatAStartKnowsIsThatOfAWalk(seed: UInt64) throws {
        print("seed \(seed)")
        var world = try CountWorld(
            seed: seed, counting: Self.small(keptEveryBytes: seed % 2 == 0 ? 0 : 1_000))
        for round in 0..<60 {
            for _ in 0...round % 8 { try world.step() }
            try world.startAgain()
        }
        #expect(world.startsThatKnew > 10, "nothing was kept")
    }

    /// Calls of the engine tell how far a count went, as above.
    @Test func aStartKnowsWhatWasCountedBefore() throws {
        let shard = try Shard()
        let count = 6_000
        let entries = (1...count).map {
            entry(UInt64($0), .operation(put("k\(10_000 + $0)", "")))
        }
        _ = try shard.store.apply(entries)
        let first = RangeRequest(range: .prefix(bytes("k")), limit: 1)
        #expect(try shard.range(first).count == count)
        // A minute later it is kept, and not again with what follows at once.
        let later: UInt64 = 70_000_000
        try shard.run(.operation(put("k10500/1", "")), stamp: later)
        try shard.run(.operation(put("k10500/2", "")), stamp: later + 1)
        try shard.run(.operation(put("k10500/2", "again")), stamp: later + 2)
        try shard.run(.operation(delete("k10001")), stamp: later + 3)
        let kept = try StoredKeyCounts.load(from: shard.engine.makeReadView(), shard.store.group)
        #expect(kept?.revision == Revision(Int64(count) + 2))

        try shard.engine.flush()
        let again = try Shard(engine: shard.engine.crash(seed: 1))
        again.engine.inject(.inputOutput("too far"), at: .iterate, after: 3_000)
        #expect(try again.range(first).count == count + 1)
    }

    @Test(arguments: [5, 6]) func aStartGoesThroughSoManyChanges(changes: Int) throws {
        var limits = Self.small()
        limits.changesReadMax = 5
        let shard = try Shard(counting: limits)
        for number in 10..<40 { try shard.run(put("k\(number)", "")) }
        try Self.compare(shard.store.makeReader(), .everything)
        try shard.store.keepCounts()
        for number in 0..<changes { try shard.run(put("n\(number)", "")) }
        try shard.engine.flush()
        let again = try Shard(engine: shard.engine.crash(seed: 1), counting: limits)
        let known = try #require(again.store.keyCounts.known)
        let knows = known.parts.contains { $0.count != nil }
        #expect(knows == (changes == 5))
        try Self.compare(again.store.makeReader(), .everything)
    }

    /// What was kept of the state before is gone with it.
    @Test func aStartWithAnotherStateCountsAnew() throws {
        let source = try Shard()
        let target = try Shard(counting: Self.small())
        for number in 10..<40 { try source.run(put("k\(number / 2)", "")) }
        for number in 10..<40 { try target.run(put("k\(number)", "")) }
        try Self.compare(target.store.makeReader(), .everything)
        try target.store.keepCounts()
        try GroupSnapshotTests.copy(source, to: target)
        let again = try Shard(engine: target.engine.crash(seed: 1), counting: Self.small())
        try Self.compare(again.store.makeReader(), .everything)
    }

    /// docs/formats/record-tables.md, "Kept counts". The checksum was computed apart from this program.
    @Test func countsAreKeptAsDocumented() {
        let counts = StoredKeyCounts(
            revision: Revision(4),
            parts: [
                KeyCounts.Part(lower: hex("01 00000001 0001"), count: 1_000),
                KeyCounts.Part(lower: hex("01 00000001 6d 0001"), count: nil),
            ])
        #expect(KeyLayout.keyCounts(GroupID(1)) == hex("0b 00000001 01"))
        #expect(
            counts.encode(GroupID(1))
                == hex("01 04 07 01000000010001 e907 08 01000000016d0001 00 ec8ad9a4"))
    }

    /// The second page of a list is read at the revision of the first, while others write.
    @Test func aPageOfThePastIsNotCountedByAWalk() throws {
        let count = 6_000
        let shard = try Self.shard(keys: count)
        var request = RangeRequest(range: .everything, limit: 1)
        #expect(try shard.range(request).count == count)
        request.revision = shard.store.revision
        try shard.run(put("k10500/1", ""))
        try shard.run(put("k10600", "again"))
        for key in ["k10700", "k10701", "k10702"] { try shard.run(delete(key)) }
        #expect(try shard.range(RangeRequest(range: .everything, limit: 1)).count == count - 2)

        shard.engine.inject(.inputOutput("too far"), at: .iterate, after: 3_000)
        #expect(try shard.range(request).count == count)
        request.countOnly = true
        #expect(try shard.range(request).count == count)
    }

    /// Clients give up after some seconds, and ask again: what takes longer must come to an end.
    @Test func aCountThatWasGivenUpIsGoneOnWith() throws {
        let count = 6_000
        let shard = try Self.shard(keys: count)
        let request = RangeRequest(range: .everything, countOnly: true)
        var reader = try shard.store.makeReader()
        let questions = Mutex(0)
        reader.isAwaited = {
            questions.withLock { (asked: inout Int) -> Bool in
                asked += 1
                return asked < 5
            }
        }
        #expect(try reader.range(request).count < count)
        shard.engine.inject(.inputOutput("too far"), at: .iterate, after: 4_000)
        #expect(try shard.range(request).count == count)
    }

    /// Readers of the state before go on with it, and tell nobody of it: also where both stand at the
    /// same entry, as after a repair.
    @Test func anotherStateIsCountedAnew() throws {
        let source = try Shard()
        let target = try Shard(counting: Self.small())
        for number in 10..<40 { try source.run(put("k\(number / 2)", "")) }
        for number in 10..<40 { try target.run(put("k\(number)", "")) }
        let before = try target.store.makeReader()
        try Self.compare(before, .everything)
        try GroupSnapshotTests.copy(source, to: target)
        try Self.compare(before, .everything)
        let after = try target.store.makeReader()
        #expect(try after.range(RangeRequest(range: .everything, countOnly: true)).count == 15)
        try Self.compare(before, .everything)
        try Self.compare(after, .everything)
    }

    /// What was learned before somebody doubted the state is not relied on.
    @Test func aStateThatWasDoubtedIsCountedAnew() throws {
        let shard = try Shard(counting: Self.small())
        for number in 10..<40 { try shard.run(put("k\(number)", "")) }
        func knows() -> Bool {
            shard.store.keyCounts.known?.parts.contains { $0.count != nil } ?? false
        }
        try Self.compare(shard.store.makeReader(), .everything)
        #expect(knows())
        try shard.store.keepCounts()
        #expect(try shard.rows(.removal).count == 1)
        shard.store.setTrust(.disputed)
        #expect(!knows())
        shard.store.setTrust(.trusted)
        try shard.run(put("k40", ""))
        #expect(try shard.rows(.removal).isEmpty, "the next start would rely on it")
        try Self.compare(shard.store.makeReader(), .everything)
        #expect(knows())
    }

    /// Entries whose commit failed are applied again.
    @Test func aBatchThatFailedIsNotCountedTwice() throws {
        let engine = StumblingEngine()
        let store = try RecordStore(
            engine: engine, group: .defaultKeyspace, keyspace: .default, counting: Self.small())
        let entries = (1...60).map { entry(UInt64($0), .operation(put("k\(100 + $0)", ""))) }
        _ = try store.apply(Array(entries[..<50]))
        try Self.compare(store.makeReader(), .everything)
        engine.stumble()
        #expect(throws: RecordStoreError.self) { try store.apply(Array(entries[50...])) }
        try Self.compare(store.makeReader(), .everything)
        _ = try store.apply(Array(entries[50...]))
        try Self.compare(store.makeReader(), .everything)
    }

    /// A view may be made, and a walk may end, at any moment of a commit.
    @Test func countsAreRightWhileOthersWrite() async throws {
        let engine = MemoryEngine()
        let store = try RecordStore(
            engine: engine, group: .defaultKeyspace, keyspace: .default, counting: Self.small())
        var random = SeededGenerator(seed: 7)
        var batches: [[LogEntry]] = []
        var index: UInt64 = 0
        for _ in 0..<1_500 {
            batches.append(
                (0..<3).map { _ in
                    index += 1
                    let key = "k\(Int.random(in: 100..<300, using: &random))"
                    let isPut = Int.random(in: 0..<5, using: &random) < 3
                    return entry(index, .operation(isPut ? put(key, "") : delete(key)))
                })
        }
        let writes = batches
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask {
                for batch in writes { _ = try store.apply(batch) }
            }
            for _ in 1...2 {
                tasks.addTask {
                    let ranges = [KeyRange.everything, .prefix(bytes("k1")), .prefix(bytes("k2"))]
                    for round in 0..<150 {
                        try Self.compare(store.makeReader(), ranges[round % ranges.count])
                    }
                }
            }
            try await tasks.waitForAll()
        }
        try Self.compare(store.makeReader(), .everything)
    }
}

/// Fails one commit, and then goes on as if nothing had been.
private final class StumblingEngine: StorageEngine {
    private let engine = MemoryEngine()
    private let stumbles = Mutex(false)

    func stumble() { stumbles.withLock { $0 = true } }

    func commit(_ batch: WriteBatch) throws(StorageError) {
        let fails = stumbles.withLock { stumbles in
            defer { stumbles = false }
            return stumbles
        }
        if fails { throw .inputOutput("stumbled") }
        try engine.commit(batch)
    }

    func makeReadView() throws(StorageError) -> any ReadView { try engine.makeReadView() }

    func flush() throws(StorageError) { try engine.flush() }

    func makeReplacement(of spans: [KeySpan]) throws(StorageError) -> any Replacement {
        try engine.makeReplacement(of: spans)
    }

    func persistedValue(for key: Bytes) throws(StorageError) -> Bytes? {
        try engine.persistedValue(for: key)
    }

    func close() throws(StorageError) { try engine.close() }
}
