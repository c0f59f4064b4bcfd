import Primitives
import RecordModel
import StorageEngine
import Synchronization
import Testing

@testable import RecordStore

/// What tells a replica that its rows are wrong: alone, and beside others.
@Suite struct IntegrityTests {
    private static func filled(_ keyspace: KeyspaceID = .default, keys: Int = 40) throws -> Shard {
        let shard = try Shard(keyspace)
        try shard.run(.lease(.openSession(LeaseID(5), seconds: 60)))
        for number in 0..<2 * keys {
            try shard.run(put("k\(number % keys)", "\(number)", [term("n", "\(number % 7)")]))
        }
        try shard.run(delete("k3"))
        try shard.run(
            .put(PutRequest(key: bytes("leased"), value: [1], lease: 5)))
        return shard
    }

    @discardableResult
    static func check(_ shard: Shard, pieceBytes: Int = 200) throws -> Int {
        var (place, bytes) = (Bytes(), 0)
        while true {
            let check = try shard.store.checkRows(from: place, bytesTarget: pieceBytes)
            bytes += check.bytes
            guard let next = check.next else { return bytes }
            place = next
        }
    }

    private static func change(_ shard: Shard, _ row: Bytes, to value: Bytes?) throws {
        var batch = WriteBatch()
        if let value { batch.put(row, value) } else { batch.delete(row) }
        try shard.engine.commit(batch)
    }

    @Test func soundRowsAreRead() throws {
        let shard = try Self.filled()
        let rows = try dump(shard.engine).reduce(0) { $0 + $1[0].count + $1[1].count }
        #expect(try Self.check(shard) == rows)
    }

    @Test func aChangedByteIsFoundInEveryTable() throws {
        for table in Table.allCases where table.groupSnapshotRole != .unused {
            let shard = try Self.filled()
            try shard.run(.retention(.set(.revisions(30), erasesHistory: false)))
            try shard.run(.retention(.hold(name: bytes("archive"), revision: nil, seconds: 60)))
            try shard.prepare(1, .writing(RecordWrite("a", "1")))
            _ = try shard.store.removeSuperseded()
            let rows = try dump(shard.engine, without: Set(Table.allCases).subtracting([table]))
            // Written by whoever takes a group snapshot.
            guard table != .installation else { continue }
            // Only keyspace fhir has one: see DerivedIndexTests.
            guard table != .derived else { continue }
            let row = try #require(rows.last, "no rows of \(table)")
            var value = row[1]
            value[value.count / 2] ^= 4
            try Self.change(shard, row[0], to: value)
            #expect(throws: RecordStoreError.self, "\(table)") { try Self.check(shard) }
        }
    }

    /// A search, a watch, or the end of a lease would pass over a record.
    @Test func aRecordThatCannotBeFoundIsDamage() throws {
        for (table, what) in [
            (Table.index, "a term of a live record is missing from table index"),
            (.leaseKeys, "a live record is missing from table lease_keys"),
            (.leases, "a lease that has keys is missing from table leases"),
            (.revisions, "a change is missing from table revisions"),
        ] {
            let rows = try Self.filled().rows(table)
            for row in [rows.first, rows.last] {
                let shard = try Self.filled()
                try Self.change(shard, try #require(row), to: nil)
                #expect(throws: RecordStoreError.inconsistent(what)) { try Self.check(shard) }
            }
        }
    }

    @Test func rotDoesNotTravelInAGroupSnapshot() throws {
        let shard = try Self.filled()
        let row = try #require(try shard.rows(.history).first)
        try Self.change(shard, row, to: [1, 0, 2, 3, 4, 5, 6])
        #expect(throws: RecordStoreError.self) {
            try GroupSnapshotTests.copy(shard, to: try Shard())
        }
    }

    @Test func aStateThatIsNotTrustedIsNotReadUntilAnotherIsThere() throws {
        let source = try Self.filled()
        let target = try Self.filled()
        target.store.setTrust(.disputed)
        #expect(throws: RecordStoreError.distrusted) { try target.store.makeReader() }
        #expect(try target.store.makeReader(unproven: true).revision == source.store.revision)
        target.store.setTrust(.distrusted)
        #expect(throws: RecordStoreError.distrusted) { try target.store.makeReader(unproven: true) }
        #expect(throws: RecordStoreError.distrusted) { try target.store.makeGroupSnapshot() }
        let installation = try GroupSnapshotTests.copy(source, to: target)
        // Whoever counts the time of leases may not have known them.
        #expect(installation.leaseChanges.count == 1)
        #expect(try target.listing(RangeRequest(range: .everything)).count == 40)
    }

    // MARK: Pieces of the logical state

    private static func pieces(_ shard: Shard) throws -> [(KeyPiece, LogicalDigest)] {
        var pieces: [(KeyPiece, LogicalDigest)] = []
        var after: Bytes = []
        repeat {
            let next = try shard.store.makeReader().nextPiece(after: after, bytesTarget: 300)
            let (piece, digest, _) = try #require(next)
            pieces.append((piece, digest))
            after = piece.through
        } while !after.isEmpty
        return pieces
    }

    private static func differences(_ shard: Shard, _ pieces: [(KeyPiece, LogicalDigest)]) throws
        -> Int
    {
        let reader = try shard.store.makeReader()
        return try pieces.count { try reader.digest(of: $0.0) != $0.1 }
    }

    @Test(arguments: [KeyspaceID.default, .fhir])
    func piecesAreTheSameWhateverHasHappenedSince(keyspace: KeyspaceID) throws {
        let one = try Self.filled(keyspace)
        try one.run(.compact(through: Revision(50)))
        let pieces = try Self.pieces(one)
        #expect(pieces.count > 3)
        let other = try Self.filled(keyspace)
        try other.run(.compact(through: Revision(50)))
        try other.removeAll()
        for number in 0..<30 { try other.run(put("k\(number)", "later")) }
        try other.run(delete("k9"))
        #expect(try Self.differences(other, pieces) == 0)
        // One that has not come so far cannot tell.
        let behind = try Self.filled(keyspace, keys: 20)
        #expect(try behind.store.makeReader().digest(of: pieces[0].0) == nil)
        // Nor one that has let go of more.
        try other.run(.compact(through: Revision(60)))
        let told = try other.store.makeReader().digest(of: pieces[0].0)
        #expect((told == nil) == (keyspace == .default))
    }

    /// Rows that are gone with everything that spoke of them, and rows that another program has written:
    /// every checksum is right.
    @Test func aPieceTellsWhatNoChecksumTells() throws {
        let pieces = try Self.pieces(try Self.filled())
        for table in [Table.current, .history] {
            let shard = try Self.filled()
            let rows = try shard.rows(table)
            try Self.change(shard, rows[rows.count / 2], to: nil)
            var isFound = false
            do { isFound = try Self.differences(shard, pieces) == 1 } catch RecordStoreError
                .inconsistent
            {
                isFound = true
            }
            #expect(isFound, "a row of \(table) is gone")
        }
        let shard = try Self.filled()
        let forged = try Self.filled()
        try forged.run(put("k7", "forged"))
        let row = shard.store.layout.current(bytes("k7"))
        let reader = try forged.store.makeReader()
        try Self.change(shard, row, to: try reader.tables.value(for: row))
        #expect(try Self.differences(shard, pieces) == 1)
    }

    /// Clients' blocks stay where they are found fast.
    @Test func whoeverReadsEverythingLeavesTheCacheAlone() throws {
        let engine = CacheWitness()
        let store = try RecordStore(
            engine: engine, group: KeyspaceID.default.group, keyspace: .default)
        _ = try store.apply([entry(1, .operation(put("a", "1", [term("n", "1")])))])
        let before = engine.cachedViews.load(ordering: .relaxed)
        #expect(try store.checkRows(from: [], bytesTarget: 1_000).bytes > 0)
        let reader = try store.makeReader(once: true)
        let (piece, digest, _) = try #require(
            try reader.nextPiece(after: [], bytesTarget: 1_000))
        #expect(try reader.digest(of: piece) == digest)
        #expect(engine.cachedViews.load(ordering: .relaxed) == before)
    }

    // MARK: Effect digests

    /// - Parameter error: two replicas may be wrong in different ways.
    private static func trail(
        _ entries: ClosedRange<UInt64>, wrongFrom: UInt64 = .max, by error: UInt64 = 1
    ) -> DigestTrail {
        var trail = DigestTrail()
        for index in entries {
            let digest = EffectDigest(value: index &* 31 &+ (index >= wrongFrom ? error : 0))
            trail.note(DigestMark(index: LogIndex(index), digest: digest))
        }
        return trail
    }

    private static let nodes = [NodeID(1), NodeID(2), NodeID(3)]

    private static func told(
        _ marks: [DigestMark], _ standing: IntegrityMessage.Standing = .sound
    ) -> IntegrityMessage.GroupMarks {
        IntegrityMessage.GroupMarks(group: GroupID(1), standing: standing, marks: marks)
    }

    private static func verdict(
        on own: DigestTrail, _ others: DigestTrail?..., voters: [NodeID] = nodes
    ) -> DigestVerdict {
        var digests = ReplicaDigests()
        for (node, trail) in zip(nodes.dropFirst(), others) {
            if let trail { digests.hear(told(trail.answer(to: own.newest)), from: node) }
        }
        return digests.verdict(on: own, at: nodes[0], voters: voters)
    }

    @Test(arguments: [UInt64(0), 1, 7, 100, 5_000, 100_000])
    func replicasThatAreApartFindAPlaceToCompare(lag: UInt64) {
        let (end, wrong) = (UInt64(300_000), UInt64(150_000))
        let ahead = Self.trail(1...end)
        let behind = Self.trail(1...end - lag)
        #expect(Self.verdict(on: ahead, behind, ahead) == .agreed)
        #expect(Self.verdict(on: behind, ahead, ahead) == .agreed)
        let diverged = Self.trail(1...end - lag, wrongFrom: wrong)
        #expect(Self.verdict(on: diverged, ahead, ahead) == .outvoted)
        #expect(Self.verdict(on: ahead, diverged, behind) == .agreed)
    }

    @Test func withoutAMajorityNobodyIsRight() {
        let sound = Self.trail(1...20)
        let wrong = Self.trail(1...20, wrongFrom: 18)
        let otherwise = Self.trail(1...20, wrongFrom: 9, by: 2)
        #expect(Self.verdict(on: sound, nil, nil) == .unopposed)
        #expect(Self.verdict(on: sound, sound, nil) == .agreed)
        #expect(Self.verdict(on: sound, wrong, nil) == .disputed)
        #expect(Self.verdict(on: wrong, sound, nil) == .disputed)
        #expect(Self.verdict(on: wrong, sound, otherwise) == .disputed)
        // The third is back.
        #expect(Self.verdict(on: wrong, sound, sound) == .outvoted)
        // An operator has taken the other one out.
        #expect(Self.verdict(on: sound, wrong, nil, voters: [Self.nodes[0]]) == .agreed)
        // A learner has no vote, and is judged by those who have.
        #expect(Self.verdict(on: wrong, sound, sound, voters: Array(Self.nodes[1...])) == .outvoted)
    }

    /// The third agreed with both, when both still had the same.
    @Test func whoAgreedBeforeTheyPartedHasNotDecided() {
        let (sound, early) = (Self.trail(1...100), Self.trail(1...64))
        let wrong = Self.trail(1...100, wrongFrom: 90)
        for (own, other) in [(sound, wrong), (wrong, sound)] {
            #expect(Self.verdict(on: own, other, early) == .disputed)
            var digests = ReplicaDigests()
            digests.hear(Self.told(other.newest), from: Self.nodes[1])
            digests.hear(Self.told(early.answer(to: own.newest)), from: Self.nodes[2])
            let relations = digests.relations(to: own, at: Self.nodes[0], voters: Self.nodes)
            #expect(relations == [Self.nodes[1]: .different, Self.nodes[2]: .unknown])
        }
        // It has come along.
        #expect(Self.verdict(on: sound, wrong, sound) == .agreed)
        #expect(Self.verdict(on: wrong, sound, sound) == .outvoted)
    }

    @Test func whoeverGivesUpItsStateOpposesNobody() {
        let (sound, other) = (Self.trail(1...20), Self.nodes[1])
        var digests = ReplicaDigests()
        digests.hear(Self.told(Self.trail(1...20, wrongFrom: 5).newest), from: other, at: 7)
        #expect(digests.standing(of: other) == .sound)
        #expect(digests.standing(of: other, since: 8) == nil)
        digests.hear(Self.told([], .givenUp), from: other, at: 8)
        #expect(digests.standing(of: other, since: 8) == .givenUp)
        #expect(digests.verdict(on: sound, at: Self.nodes[0], voters: Self.nodes) == .unopposed)
        #expect(digests.standing(of: Self.nodes[2]) == nil)
    }

    /// Of a peer that counts further than any log.
    @Test func anIndexBeyondAnyLogIsNoTrap() {
        var trail = DigestTrail()
        for index in [UInt64(1) << 62, 1 << 63, .max] {
            trail.note(DigestMark(index: LogIndex(index), digest: EffectDigest(value: index)))
            #expect(trail.digest(at: LogIndex(index)) == EffectDigest(value: index))
        }
    }

    /// What is found wrong with a state says nothing of the next one.
    @Test func trustIsOfOneState() throws {
        let target = try Self.filled()
        let before = target.store.generation
        #expect(target.store.setTrust(.distrusted, of: before))
        #expect(!target.store.setTrust(.trusted, of: before))
        #expect(!target.store.setTrust(.disputed))
        try GroupSnapshotTests.copy(try Self.filled(), to: target)
        #expect(!target.store.setTrust(.distrusted, of: before))
        #expect(target.store.trust == .trusted)
        #expect(try target.store.makeReader().generation == before + 1)
        #expect(try target.store.makeGroupSnapshot().generation == before + 1)
    }

    @Test func rowsOfANewerProgramAreNoDamage() {
        let newer = RecordStoreError.corruptRow(table: "current", .unsupportedVersion(9))
        #expect(!newer.isDamageToShard)
        #expect("\(newer)".contains("run the release that wrote it"))
        #expect(RecordStoreError.corruptRow(table: "current", nil).isDamageToShard)
    }

    @Test func whatAReplicaSaidBeforeItWasRebuiltIsForgotten() {
        let sound = Self.trail(1...20)
        var digests = ReplicaDigests()
        digests.hear(Self.told(Self.trail(1...20, wrongFrom: 5).newest), from: Self.nodes[1])
        #expect(digests.verdict(on: sound, at: Self.nodes[0], voters: Self.nodes) == .disputed)
        let mark = DigestMark(index: LogIndex(20), digest: sound.digest(at: LogIndex(20))!)
        digests.hear(Self.told([mark]), from: Self.nodes[1])
        #expect(digests.verdict(on: sound, at: Self.nodes[0], voters: Self.nodes) == .agreed)
        #expect(digests.hasConfirmed(mark, Self.nodes[1]))
    }

    @Test func verdictsOnOneDigest() {
        func verdict(_ others: [String], voters: Int = 3, votes: Bool = true) -> DigestVerdict {
            DigestVerdict(own: "a", votes: votes, others: others, voters: voters)
        }
        #expect(verdict([]) == .unopposed)
        #expect(verdict([], voters: 1) == .agreed)
        #expect(verdict(["a"]) == .agreed)
        #expect(verdict(["b"]) == .disputed)
        #expect(verdict(["a", "b"]) == .agreed)
        #expect(verdict(["b", "b"]) == .outvoted)
        #expect(verdict(["b", "c"]) == .disputed)
        #expect(verdict(["a", "b", "b"], voters: 5) == .disputed)
        #expect(verdict(["b", "b"], votes: false) == .outvoted)
    }

    @Test func messagesAreReadAsTheyWereWritten() throws {
        let piece = KeyPiece(
            after: [1], through: [], revision: Revision(9), floor: Revision(2))
        let marks = [DigestMark(index: LogIndex(7), digest: EffectDigest(value: 8))]
        for message: IntegrityMessage in [
            .marks([Self.told(marks, .impaired)], asks: true), .marks([], asks: false),
            .question(id: 4, GroupID(2), piece), .answer(id: 4, nil),
            .answer(id: 5, LogicalDigest(high: 1, low: 2)), .difference(GroupID(0), piece),
            .voters(
                PlacedVoters(revision: 9, byGroup: [GroupID(70): [], GroupID(71): Self.nodes])),
        ] {
            #expect(try IntegrityMessage(decoding: message.encoded()) == message)
            #expect(throws: DecodingFailure.self) {
                try IntegrityMessage(decoding: Bytes(message.encoded().dropLast()))
            }
        }
    }
}

/// Counts the views that keep in memory what is read from them.
private final class CacheWitness: StorageEngine {
    private let engine = MemoryEngine()
    let cachedViews = Atomic(0)

    func makeReadView() throws(StorageError) -> any ReadView {
        cachedViews.wrappingAdd(1, ordering: .relaxed)
        return try engine.makeReadView()
    }

    func makeReadOnceView() throws(StorageError) -> any ReadView { try engine.makeReadView() }

    func commit(_ batch: WriteBatch) throws(StorageError) { try engine.commit(batch) }

    func flush() throws(StorageError) { try engine.flush() }

    func makeReplacement(of spans: [KeySpan]) throws(StorageError) -> any Replacement {
        try engine.makeReplacement(of: spans)
    }

    func persistedValue(for key: Bytes) throws(StorageError) -> Bytes? {
        try engine.persistedValue(for: key)
    }

    func close() throws(StorageError) { try engine.close() }
}
