import Primitives
import RecordModel
import Testing

@testable import RecordStore

@Suite struct RevisionOrderTests {
    private struct Found: Equatable {
        var versions: [RecordVersion] = []
        var isSound = true
    }

    private static func size(_ version: RecordVersion) -> Int {
        guard case .put(let record) = version.kind else { return 1 }
        return record.value.count + 2
    }

    private static func walk(_ order: inout RevisionOrder) throws -> Found {
        var found = Found()
        while true {
            switch try order.next() {
            case .end: return found
            case .searching: break
            case .version(let place):
                let version = try order.version(at: place)
                found.isSound =
                    found.isSound && place.size == size(version)
                    && place.isDeletion == (version.kind == .deletion)
                found.versions.append(version)
            }
        }
    }

    /// However little may be held at once, and on the second way, too.
    @Test func versionsComeInTheOrderOfChanges() throws {
        let seed = UInt64.random(in: 0 ... .max)
        print("RevisionOrderTests seed \(seed)")
        var generator = SeededGenerator(seed: seed)
        for round in 0..<12 {
            let shard = try Shard()
            for number in 0..<Int.random(in: 0...120, using: &generator) {
                let key = "k\(Int.random(in: 0..<40, using: &generator))"
                switch Int.random(in: 0..<10, using: &generator) {
                case 0...5: try shard.run(put(key, "\(number)"))
                case 6...7: try shard.run(delete(key))
                case 8:
                    try shard.run(
                        .txn(TxnRequest(success: [put(key, "x"), put("other", "\(number)")])))
                default:
                    let range = KeyRange(key: bytes("k1"), rangeEnd: bytes("k3"))
                    try shard.run(.deleteRange(DeleteRangeRequest(range: range)))
                }
            }
            let last = shard.store.revision
            if round > 3 {
                let floor = Int64.random(in: 1...last.rawValue, using: &generator)
                try shard.run(.compact(through: Revision(floor)))
            }
            if round > 7 { try shard.removeAll() }
            let reader = try shard.store.makeReader()
            var export = try reader.exportRows()
            let expected = try VersionRow.decodeAll(try export.nextRows(maxBytes: .max))
                .sorted { ($0.modRevision, $0.subRevision) < ($1.modRevision, $1.subRevision) }
            for memory in [200, 3000, 1 << 20] {
                var order = try reader.versionsInOrder(sortedBytesMax: memory, measure: Self.size)
                #expect(try Self.walk(&order) == Found(versions: expected))
                #expect(order.bytesFound == expected.map(Self.size).reduce(0, +))
                order.rewind()
                #expect(try Self.walk(&order) == Found(versions: expected))
            }
        }
    }

    /// What etcd hides, whatever the keyspace itself retains.
    @Test func whatTheFloorHidesIsLeftOutOfClinicalRecordsToo() throws {
        let shard = try Shard(.fhir)
        for value in ["1", "2", "3"] { try shard.run(put("a", value)) }
        try shard.run(.compact(through: Revision(3)))
        var order = try shard.store.makeReader().versionsInOrder(measure: Self.size)
        #expect(try Self.walk(&order).versions.map(\.modRevision.rawValue) == [3, 4])
    }
}
