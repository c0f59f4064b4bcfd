import Primitives
import RecordModel
import Testing

@testable import RecordStore

/// Each version records the actor of the command that wrote it.
@Suite struct ActorTests {
    private func authors(_ shard: Shard) throws -> [String] {
        let read = ChangeRead(from: .first(of: .initial), range: .everything, parts: .keys)
        return try shard.store.makeReader().changes(read).changes.map {
            String(decoding: $0.key, as: UTF8.self) + ($0.kind == .deletion ? "-" : "+")
                + ($0.actor ?? "")
        }
    }

    @Test func everyKindOfWriteHasItsAuthorAndAGroupSnapshotKeepsIt() throws {
        let shard = try Shard(.fhir)
        let batch = RecordBatch([
            RecordWrite(key: bytes("b"), change: .put(value: [1], contentType: [], terms: [])),
            RecordWrite(key: bytes("a"), change: .delete),
        ])
        let derived = DerivedCommand.txn(
            TxnRequest(success: [put("c", "1")]), generation: 1, terms: [], guards: [])
        try shard.run(.operation(put("a", "1")), by: "ann")
        try shard.run(.write(batch, nil), by: "bob")
        try shard.run(.derived(derived), by: "cy")
        try shard.run(.lease(.grant(LeaseID(7), seconds: 60)), by: "di")
        try shard.run(.put(PutRequest(key: bytes("d"), value: [], lease: 7)))
        try shard.run(.lease(.revoke(LeaseID(7))), by: "ed")
        try shard.run(.operation(delete("c")), by: "flo")
        let expected = ["a+ann", "b+bob", "a-bob", "c+cy", "d+", "d-ed", "c-flo"]
        #expect(try authors(shard) == expected)
        let copy = try Shard(.fhir)
        try GroupSnapshotTests.copy(shard, to: copy)
        #expect(try authors(copy) == expected)
    }

    @Test func anEntryOfLevelOneCannotHaveAnActor() throws {
        let shard = try Shard()
        let made = entry(1, .operation(put("a", "1")), by: "ann")
        let old = LogEntry(
            term: made.term, index: made.index, timestamp: made.timestamp, semantics: .first,
            payload: made.payload)
        #expect(try shard.store.apply([old]).first?.proposalID == nil)
        #expect(shard.store.revision == .initial)
    }

    /// An offline restore encodes stored rows from their fields.
    @Test func rowsWithAnActorHaveTheirOwnFormat() {
        var version = RecordVersion(
            key: [1], modRevision: Revision(2), subRevision: 0, timestamp: .zero, kind: .deletion)
        #expect(StoredVersion.encode(version).first == 1)
        version.actor = "ann"
        var fields = ByteWriter()
        version.encodeFields(into: &fields)
        let stored = StoredVersion.encode(version)
        #expect(stored.first == 3)
        #expect(StoredVersion.encode(key: [1], fields: fields.bytes[...]) == stored)
    }
}
