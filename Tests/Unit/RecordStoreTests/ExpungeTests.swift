import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// What `ModelTests` does not cover of an expunge: leases, the derived index, watches, digests and limits.
@Suite struct ExpungeTests {
    private let stream = WatchStreamID(1)

    @discardableResult
    private func expunge(_ key: String, in shard: Shard) throws -> Int {
        let result = try shard.run(.expunge(key: bytes(key)), by: "ann").result.get()
        guard case .expunged(let versions) = result else { throw Surprise("\(result)") }
        return versions
    }

    private func holdsSecret(_ shard: Shard) throws -> Bool {
        try dump(shard.engine).joined().contains { $0.firstRange(of: bytes("SECRET")) != nil }
    }

    /// Afterwards, a flush and a crash would leave no entry whose replay asks for the purge.
    @Test func aPurgeIsAnnouncedBeforeTheCommit() throws {
        let shard = try Shard(.fhir)
        var announcedAt: [LogIndex] = []
        for (index, body) in [Command.Body.operation(put("a", "1")), .expunge(key: bytes("a"))]
            .enumerated()
        {
            _ = try shard.store.applySome(
                [entry(UInt64(index + 1), body)], capturing: false,
                willErase: { announcedAt.append(shard.store.appliedIndex) })
        }
        #expect(announcedAt == [LogIndex(1)] && shard.store.appliedIndex == LogIndex(2))
    }

    @Test func noRowKeepsAValueOrTerm() throws {
        let shard = try Shard(.fhir)
        try shard.run(.derived(.begin(generation: 7, definition: [], replacing: 0)))
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try shard.run(put("a", "SECRET 1", [term("n", "SECRET old")]))
        try shard.run(delete("a"))
        try shard.run(put("b", "kept", [term("n", "kept")]))
        try shard.run(.retention(.hold(name: bytes("h"), revision: Revision(2), seconds: 60)))
        let request = PutRequest(
            key: bytes("a"), value: bytes("SECRET 2"), lease: 7, terms: [term("n", "SECRET")])
        try shard.run(
            .derived(
                .txn(
                    TxnRequest(success: [.put(request)]), generation: 7,
                    terms: [DerivedTerms(key: bytes("a"), terms: [bytes("SECRET")])], guards: [])))
        #expect(try holdsSecret(shard))

        #expect(try expunge("a", in: shard) == 3)
        #expect(try !holdsSecret(shard))
        #expect(try shard.rows(.leaseKeys).isEmpty)
        #expect(try shard.store.checkRows(from: [], bytesTarget: .max).next == nil)
        let reader = try shard.store.makeReader()
        let history = try reader.history(of: bytes("a"), limit: 9)
        #expect(history.map(\.isExpunge) == [true] && history.first?.actor == "ann")
        #expect(try reader.exportChanges(after: .initial).count == 2)
        let clause = RecordQuery.Clause(anyOf: [TermMatch(name: bytes("n"), values: .prefix([]))])
        let past = try reader.query(RecordQuery(clauses: [clause], limit: 9, revision: Revision(5)))
        #expect(past.records.map(shown) == ["b=kept"])

        // Neither a repetition, an unknown key nor the end of the lease makes a revision.
        #expect(try expunge("a", in: shard) == 0)
        #expect(try expunge("unknown", in: shard) == 0)
        #expect(try shard.run(.lease(.revoke(LeaseID(7)))).revision == Revision(6))
    }

    @Test func replicasAgreeWhateverTheyHaveRemoved() throws {
        let replicas = [try Shard(), try Shard()]
        for shard in replicas {
            for number in 1...4 { try shard.run(put("a", "SECRET \(number)")) }
            try shard.run(put("gone", "SECRET"))
            try shard.run(delete("gone"))
            try shard.run(put("b", "1"))
            try shard.run(.compact(through: shard.store.revision))
            if shard === replicas[0] { try shard.removeAll() }
            #expect(try expunge("a", in: shard) == 1)
            #expect(try expunge("gone", in: shard) == 0)
            #expect(try !holdsSecret(shard))
            try shard.removeAll()
        }
        #expect(try dump(replicas[0].engine) == dump(replicas[1].engine))
    }

    @Test func aPieceFromBeforeTheExpungeIsNotCompared() throws {
        let shard = try Shard()
        for key in ["a", "b", "c"] { try shard.run(put(key, "1")) }
        let pieces = [("", "a"), ("a", "b"), ("b", "")].map {
            KeyPiece(after: bytes($0), through: bytes($1), revision: Revision(4), floor: .none)
        }
        let before = try shard.store.makeReader()
        try expunge("b", in: shard)
        let after = try shard.store.makeReader()
        var expected = try pieces.map { try before.digest(of: $0) }
        expected[1] = nil
        #expect(try pieces.map { try after.digest(of: $0) } == expected)
        #expect(try pieces.map { try after.hasExpunge(in: $0) } == [false, true, false])
        #expect(try after.hasExpunge(after: Revision(4)) && !after.hasExpunge(after: Revision(5)))
    }

    @Test func keyCountsAreRightAfterARestart() throws {
        let shard = try Shard(counting: CountTests.small())
        for number in 10..<40 { try shard.run(put("k\(number)", "")) }
        try CountTests.compare(shard.store.makeReader(), .everything)
        try shard.store.keepCounts()
        try expunge("k30", in: shard)
        try CountTests.compare(shard.store.makeReader(), .everything)
        try shard.engine.flush()
        let again = try Shard(engine: shard.engine.crash(seed: 1), counting: CountTests.small())
        try CountTests.compare(again.store.makeReader(), .everything)
    }

    @Test func tooManyVersionsAreRefusedWhole() throws {
        let shard = try Shard(limits: CommandLimits(answers: .read, changeBytesMax: 5_000))
        for _ in 0..<20 { try shard.run(put("a", "1")) }
        let before = try dump(shard.engine, without: [.applied])
        #expect(try shard.refusal(.expunge(key: bytes("a"))) == .changeTooLarge(limit: 5_000))
        #expect(try dump(shard.engine, without: [.applied]) == before)
    }

    @Test func itRunsWithoutSpaceButNotWhileReplicasDiffer() throws {
        let shard = try Shard()
        try shard.run(put("a", "1"))
        try shard.run(.alarms(ShardAlarms(revision: Revision(2), active: .corrupt)))
        #expect(try shard.refusal(.expunge(key: bytes("a"))) == .corrupt)
        try shard.run(.alarms(ShardAlarms(revision: Revision(3), active: .noSpace)))
        #expect(try expunge("a", in: shard) == 1)
    }

    // MARK: Watches

    enum Delivery: CaseIterable {
        case withEvents, withoutEvents, byGroupSnapshot
    }

    private func events(_ hub: inout WatchHub, reading shard: Shard?) throws -> [String] {
        while let shard, let read = hub.nextRead() {
            hub.wasRead(try shard.store.makeReader().read(read))
        }
        return hub.takeEffects().flatMap { effect -> [String] in
            guard case .events(let delivery) = effect else { return [] }
            return delivery.events.map {
                ($0.record.map(shown) ?? "deleted")
                    + ($0.previous.map { " after \(shown($0))" } ?? "")
            }
        }
    }

    @Test(arguments: Delivery.allCases)
    func watchersSeeADeletionAndNoValues(_ delivery: Delivery) throws {
        let shard = try Shard()
        func makeHub() -> WatchHub {
            var hub = WatchHub(
                revision: shard.store.revision, compactRevision: .none,
                progressNanoseconds: 1 << 40,
                seed: 1)
            hub.streamOpened(stream)
            return hub
        }
        func apply(_ body: Command.Body) throws -> ShardChanges {
            let next = entry(shard.store.appliedIndex.rawValue + 1, body)
            return try shard.store.applySome([next], capturing: true).changes
        }
        var hub = makeHub()
        for operation in [put("a", "SECRET 1"), put("b", "1"), put("a", "SECRET 2")] {
            hub.applied(try apply(.operation(operation)))
        }
        let live = WatchRequest(range: .everything, start: nil, id: nil)
        let fromStart = WatchRequest(range: .everything, start: Revision(2), id: nil)
        hub.requested(live, on: stream, current: Revision(4))

        var changes = try apply(.expunge(key: bytes("a")))
        if delivery != .withEvents { changes.dropEvents() }
        if delivery == .byGroupSnapshot { changes.expunged = [:] }
        hub.applied(changes)
        if delivery == .withoutEvents {
            // From memory, before the hub has read the marker.
            hub.requested(fromStart, on: stream, current: Revision(5))
            #expect(try events(&hub, reading: nil) == ["b=1"])
            #expect(try events(&hub, reading: shard) == ["deleted", "deleted"])
        } else {
            #expect(try events(&hub, reading: shard) == ["deleted"])
        }
        hub.requested(fromStart, on: stream, current: Revision(5))
        #expect(try events(&hub, reading: nil) == ["b=1", "deleted"], "from memory")

        var fresh = makeHub()
        fresh.requested(fromStart, on: stream, current: Revision(5))
        #expect(try events(&fresh, reading: shard) == ["b=1", "deleted"], "from disk")
    }
}
