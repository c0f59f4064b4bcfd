import Primitives
import RecordModel
import RecordStore
import RocksDBEngine
import StorageEngine
import Testing

@testable import NodeRuntime

@Suite(.serialized) struct KeyCountTests {
    /// Nobody writes between the count and the stop, so that no batch can have kept it.
    @Test func aStopKeepsWhatWasCounted() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            // A node holds its directory's lock for as long as anybody holds the node.
            try await fillAndCount(#require(cluster.running["n1"]?.node))
            await cluster.stop("n1")
            try await cluster.start("n1")
            let node = try #require(cluster.running["n1"]?.node)
            let row = [Table.removal.rawValue, 0, 0, 0, 1, 1]
            let kept = try node.storage.engine.makeReadView().value(for: row)
            #expect(kept != nil)
        }
    }

    /// More keys than a count goes through before it asks what is known.
    private func fillAndCount(_ node: Node) async throws {
        for part in UInt8(0)..<5 {
            let puts = (UInt8(0)..<100).map { number in
                Operation.put(PutRequest(key: [part, number], value: []))
            }
            let outcome = try await node.proposer.submit(
                .operation(.txn(TxnRequest(success: puts))), to: .default
            ).get()
            _ = try outcome.result.get()
        }
        let count = try await node.reads.read(.default) { reader throws(RecordReadFailure) in
            try reader.range(RangeRequest(range: .everything, countOnly: true)).count
        }.get()
        #expect(count == 500)
    }
}
