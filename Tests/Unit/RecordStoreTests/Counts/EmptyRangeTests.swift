import Primitives
import RecordModel
import Testing

@testable import RecordStore

/// A reader may be told that a range is empty only if its own rows say so.
@Suite struct EmptyRangeTests {
    @Test(arguments: [1, 2, 3] as [UInt64]) func oldAndNewReadersAreNeverMisled(seed: UInt64) throws
    {
        let shard = try Shard()
        var generator = SeededGenerator(seed: seed)
        var readers: [RecordReader] = [try shard.store.makeQuickReader()]
        var proofs: Int = 0
        for _ in 0..<60 {
            let key: String = "\(Int.random(in: 0..<9, using: &generator))/k"
            try shard.run(Bool.random(using: &generator) ? put(key, "") : delete(key))
            readers.append(try shard.store.makeQuickReader())
            for reader in [readers[readers.count - 1]]
                + readers.shuffled(using: &generator).prefix(2)
            {
                let start: String = "\(Int.random(in: 0..<10, using: &generator))/"
                if try reader.hasNoRecords(under: bytes(start)) {
                    #expect(try reader.record(bytes(start + "k")) == nil)
                    proofs += 1
                }
                if try reader.hasNoVersions(under: bytes(start)) {
                    #expect(try reader.history(of: bytes(start + "k"), limit: 1).isEmpty)
                }
            }
        }
        #expect(proofs > 0)
    }

    @Test func aRangeStaysKnownUntilABatchWritesThere() throws {
        let shard = try Shard()
        func known() throws -> Bool? {
            try shard.store.makeQuickReader().counter.isEmpty(.versions(bytes("a/")))
        }
        let old: RecordReader = try shard.store.makeQuickReader()
        try shard.run(put("b/1", ""))
        // It cannot know what the later batch has written.
        #expect(try !old.hasNoVersions(under: bytes("a/")))
        #expect(try known() == nil)
        #expect(try shard.store.makeQuickReader().hasNoVersions(under: bytes("a/")))
        try shard.run(put("b/2", ""))
        #expect(try known() == true)
        let index: UInt64 = shard.store.appliedIndex.rawValue
        _ = try shard.store.apply([
            entry(index + 1, .operation(put("a/1", ""))),
            entry(index + 2, .operation(delete("a/1"))),
        ])
        #expect(try known() == false)
        #expect(try shard.store.makeQuickReader().hasNoRecords(under: bytes("a/")))
    }
}
