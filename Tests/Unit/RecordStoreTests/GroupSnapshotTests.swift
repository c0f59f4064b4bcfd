import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// A shard's state as it goes to another replica: whole, whatever was there before.
@Suite struct GroupSnapshotTests {
    /// Brings one shard's state to another, in parts of so many bytes.
    @discardableResult
    static func copy(
        _ source: Shard, to target: Shard, partBytes: Int = 100
    ) throws -> RecordStore.Installation {
        let snapshot = try source.store.makeGroupSnapshot()
        let incoming = try target.store.makeIncomingSnapshot()
        while !incoming.isComplete {
            let part = try snapshot.part(from: incoming.place, bytesTarget: partBytes)
            let sent = part.encoded(of: source.store.group)
            try incoming.add(GroupSnapshotPart(decoding: sent, of: target.store.group))
        }
        return try target.store.install(incoming)
    }

    private static let ownTables: Set<Table> = [.removal, .installation]

    @Test(arguments: [UInt64(5), 6, 7], [KeyspaceID.default, .fhir])
    func theReceiverIsWhatTheSourceWas(seed: UInt64, keyspace: KeyspaceID) throws {
        var chance = ChanceGenerator(seed: seed)
        let source = try Shard(keyspace)
        let target = try Shard(keyspace)
        let neighbour = try Shard(.system, engine: target.engine)
        try neighbour.run(put("a", "1"))
        let neighbours = try dump(target.engine)
        for _ in 0..<300 { try source.run(chance.body(source.store.revision.rawValue)) }
        try source.run(.lease(.grant(LeaseID(7), seconds: 60)))
        // The receiver has some of it, some of that removed, and leases of its own time.
        for index in 1..<LogIndex(60).rawValue {
            _ = try target.store.apply([entry(index, .operation(put("k\(index % 9)", "\(index)")))])
        }
        try target.removeAll()
        try Self.copy(source, to: target)

        let group = keyspace.group
        #expect(
            try dump(target.engine, without: Self.ownTables).filter { !neighbours.contains($0) }
                == dump(source.engine, without: Self.ownTables), "seed \(seed)")
        #expect(try dump(target.engine).filter(neighbours.contains) == neighbours)
        #expect(target.store.effectDigest == source.store.effectDigest)
        #expect(target.store.revision == source.store.revision)
        #expect(target.store.appliedIndex == source.store.appliedIndex)
        #expect(
            try RecordStore.persistedAppliedIndex(engine: target.engine, group: group)
                == source.store.appliedIndex, "not durable at once")
        #expect(try target.store.installedSnapshot?.index == source.store.appliedIndex)
        // Both go on alike; what an earlier handout brings again is skipped.
        let next = source.store.appliedIndex.next
        let later = try (next.rawValue..<next.rawValue + 50).map { index in
            let command = entry(index, chance.body(source.store.revision.rawValue))
            _ = try source.store.apply([command])
            return command
        }
        _ = try target.store.apply([entry(next.rawValue - 1, .operation(put("z", "late")))])
        _ = try target.store.apply(later)
        #expect(target.store.effectDigest == source.store.effectDigest)
        #expect(try target.store.installedSnapshot == nil)
        try source.removeAll()
        try target.removeAll()
        #expect(
            try dump(target.engine, without: Self.ownTables).filter { !neighbours.contains($0) }
                == dump(source.engine, without: Self.ownTables))
    }

    /// A request that was answered before is known behind a snapshot, too: it is not applied again.
    @Test func aRepeatedRequestIsKnownToTheReceiver() throws {
        let source = try Shard()
        let target = try Shard()
        let id = LeaseID(9)
        try source.run(.lease(.openSession(id, seconds: 60)))
        let batch = RecordBatch([
            RecordWrite(
                key: bytes("k"), change: .put(value: bytes("1"), contentType: [], terms: []),
                conditions: [])
        ])
        let token = SessionToken(session: id, sequence: 1, answeredThrough: 0)
        let first = try source.run(.write(batch, token))
        // Of the receiver's own time, and gone with its state.
        try target.run(.lease(.openSession(LeaseID(8), seconds: 60)))
        try Self.copy(source, to: target)
        let again = entry(target.store.appliedIndex.next.rawValue, .write(batch, token))
        let applied = try target.store.apply([again])
        #expect(applied.first?.outcome?.result == first.result)
        #expect(target.store.revision == first.revision)
        #expect(try target.rows(.sessions).count == source.rows(.sessions).count)
    }

    /// What a writer has summed up is none of the servers': each version keeps it as it was given.
    @Test func aChecksumGoesWhereItsVersionGoes() throws {
        let source = try Shard()
        let write = RecordWrite(
            key: bytes("k"), change: .put(value: bytes("1"), contentType: [], terms: []),
            checksum: 0x1234_5678)
        let written = try source.run(.write(RecordBatch([write]), nil)).revision
        // etcd's clients give none.
        try source.run(put("k", "2"))
        let target = try Shard()
        try Self.copy(source, to: target)
        for shard in [source, target] {
            let reader = try shard.store.makeReader()
            let before = try #require(try reader.record(bytes("k"), at: written))
            #expect(before.checksum == 0x1234_5678)
            let now = try #require(try reader.record(bytes("k")))
            #expect(now.checksum == nil && now.version == 2)
        }
    }

    /// How far the receiver had removed says nothing of rows that come from elsewhere.
    @Test func removalBeginsAnew() throws {
        let source = try Shard()
        let target = try Shard()
        for number in 0..<20 {
            try source.run(put("a", "\(number)"))
            try target.run(put("a", "\(number)"))
        }
        try source.run(.compact(through: Revision(15)))
        try target.run(.compact(through: Revision(15)))
        try target.removeAll()
        #expect(try target.rows(.history).count < source.rows(.history).count)
        try source.run(put("a", "20"))
        try Self.copy(source, to: target)
        #expect(try target.rows(.removal).isEmpty)
        #expect(try target.rows(.history).count == source.rows(.history).count)
        try source.removeAll()
        try target.removeAll()
        #expect(try target.rows(.history) == source.rows(.history))
    }

    @Test func watchersAndLeaseClocksAreToldWhatHasChanged() throws {
        let source = try Shard()
        let target = try Shard()
        func grant(_ id: Int64) -> Command.Body { .lease(.grant(LeaseID(id), seconds: 9)) }
        for shard in [source, target] {
            for id in [Int64(1), 2, 3] { try shard.run(grant(id)) }
            try shard.run(put("a", "1"))
        }
        try source.run(.lease(.revoke(LeaseID(2))))
        try source.run(
            .lease(
                .checkpoint(
                    [LeaseCheckpoint(id: LeaseID(3), generation: LogIndex(3), remainingSeconds: 4)],
                    term: Term(1))))
        try source.run(grant(4))
        try source.run(put("a", "2"))
        let installation = try Self.copy(source, to: target)
        #expect(
            installation.leaseChanges == [
                .ended(LeaseID(2)),
                .checkpointed(
                    Lease(
                        id: LeaseID(3), seconds: 9, generation: LogIndex(3), remainingSeconds: 4)),
                .begun(Lease(id: LeaseID(4), seconds: 9, generation: LogIndex(7))),
            ])
        // What lies between is not told: it can be read.
        #expect(installation.changes.after == source.store.revision)
        #expect(installation.changes.through == source.store.revision)
        #expect(installation.changes.events.isEmpty)
    }

    /// A new table is forgotten neither by the snapshot nor by the receiver.
    @Test func everyRowIsOfATableThatSaysWhetherItTravels() throws {
        let shard = try Shard()
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try shard.run(
            .operation(
                .put(
                    PutRequest(
                        key: bytes("k"), value: [], lease: 7, terms: [term("name", "value")]))))
        try shard.run(put("k", "2"))
        try shard.run(.compact(through: Revision(2)))
        try shard.removeAll()
        let other = try Shard()
        try Self.copy(shard, to: other)
        for raw in try dump(shard.engine) + dump(other.engine) {
            let table = try #require(Table(rawValue: raw[0][0]))
            #expect(table.groupSnapshotRole != .unused, "\(table)")
            let spans = shard.store.layout.replacedSpans
            #expect(spans.contains { $0.contains(raw[0]) }, "a row of \(table) would outlive it")
        }
        let copied = Table.allCases.filter {
            if case .copied = $0.groupSnapshotRole { true } else { false }
        }
        #expect(shard.store.layout.copiedSpans.map { $0.lower[0] } == copied.map(\.rawValue))
    }

    @Test func aPartThatIsNotWhatWasAskedForIsRefused() throws {
        let source = try Shard()
        for number in 0..<20 { try source.run(put("k\(number)", "v")) }
        let snapshot = try source.store.makeGroupSnapshot()
        let first = try snapshot.part(from: [], bytesTarget: 200)
        let second = try snapshot.part(from: first.next, bytesTarget: 200)
        let sent = first.encoded(of: source.store.group)
        for position in sent.indices {
            var damaged = sent
            damaged[position] ^= 1 << (position % 8)
            #expect(throws: DecodingFailure.self, "byte \(position)") {
                try GroupSnapshotPart(decoding: damaged, of: source.store.group)
            }
        }
        #expect(throws: DecodingFailure.self) {
            try GroupSnapshotPart(decoding: sent, of: GroupID(2))
        }
        func refuses(_ change: (inout GroupSnapshotPart) -> Void) throws {
            let incoming = try Shard().store.makeIncomingSnapshot()
            try incoming.add(first)
            var part = second
            change(&part)
            #expect(throws: RecordStoreError.self) { try incoming.add(part) }
        }
        try refuses { $0 = first }
        try refuses { $0.rows.reverse() }
        try refuses { $0.rows[0].key[4] += 1 }
        try refuses { $0.next = $0.place }
        // The last one without the row that says where the state stands.
        try refuses { $0.next = [] }
    }

    /// docs/formats/group-snapshot.md.
    @Test func theWorkedExample() throws {
        let part = GroupSnapshotPart(
            place: [], next: hex("0a 00000002"),
            rows: [GroupSnapshotPart.Row(key: hex("04 00000002 61 0001"), value: [1])])
        #expect(
            part.encoded(of: GroupID(2))
                == hex(
                    """
                    01 02000000 00 05 0a00000002
                    01
                    08 0400000002610001 01 01
                    1e5e83f8
                    """))
        let mark = InstallationMark(index: LogIndex(300), term: Term(4))
        #expect(KeyLayout.installation(GroupID(1)) == hex("0c 00000001"))
        #expect(mark.encode(GroupID(1)) == hex("01 ac02 04 6a2c3e14"))
    }
}
