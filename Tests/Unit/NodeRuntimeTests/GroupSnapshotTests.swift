import Foundation
import Primitives
import RecordModel
import RecordStore
import SpineClient
import Testing

@testable import NodeRuntime

/// Logs that let go of what is old, and members that need it. Kills at each step of it are in
/// `Tests/Process/Durability/snapshot_test.py`.
@Suite(.serialized) struct GroupSnapshotTests {
    private static let kept = NodeConfiguration.logBytesKeptRange.lowerBound

    private func write(_ megabytes: Int, _ client: SpineClient) async throws {
        for number in 0..<megabytes * 4 {
            _ = try await client.put(
                Array("k\(number % 7)".utf8),
                [UInt8](repeating: UInt8(number % 251), count: 1 << 18))
        }
    }

    /// Asks again until it is so, or for a minute.
    private func wait(_ what: String, _ condition: () throws -> Bool) async throws {
        for _ in 0..<600 {
            if try condition() { return }
            try await Task.sleep(for: .milliseconds(100))
        }
        Issue.record("not within a minute: \(what)")
    }

    private func logBytes(_ cluster: TestCluster, _ name: String) throws -> Int {
        let folder = "\(cluster.path)/\(name)/log"
        return try FileManager.default.contentsOfDirectory(atPath: folder).reduce(0) { sum, file in
            let attributes = try? FileManager.default.attributesOfItem(atPath: "\(folder)/\(file)")
            return sum + ((attributes?[.size] as? Int) ?? 0)
        }
    }

    /// Nothing else happens meanwhile: the engine is flushed for it, and quiet groups let go, too.
    @Test func theLogOfAnIdleNodeIsCutToWhatIsKept() async throws {
        try await TestCluster.with(nodes: 1, logBytesKept: Self.kept) { cluster in
            let client = try cluster.client()
            try await write(20, client)
            try await wait("a short log") { try logBytes(cluster, "n1") <= Self.kept }
            await cluster.stop("n1")
            try await cluster.start("n1")
            let found = try await client.get(.prefix("k"))
            #expect(found.count == 7)
            #expect(found.revision == 81)
            _ = try await client.put([1], [1])
            await client.close()
        }
    }

    @Test func aMemberFurtherBehindThanTheLogCatchesUpBySnapshot() async throws {
        try await TestCluster.with(nodes: 3, logBytesKept: Self.kept) { cluster in
            let leader = try await cluster.leader()
            let away = cluster.names.first { $0 != leader } ?? ""
            let client = try cluster.client(of: leader)
            _ = try await client.put(Array("gone".utf8), [1])
            await cluster.stop(away)
            _ = try await client.delete(.key("gone"))
            try await write(20, client)
            for name in cluster.names where name != away {
                try await wait("a short log") { try logBytes(cluster, name) <= Self.kept }
            }
            try await cluster.start(away)
            let node = try #require(cluster.running[away]?.node)
            let source = try #require(cluster.running[leader]?.node)
            let group = KeyspaceID.default.group
            // Requests to a member that is so far behind may time out.
            try await wait("the same entries applied") {
                node.context.stores[group]?.appliedIndex
                    == source.context.stores[group]?.appliedIndex
            }
            #expect(
                node.context.stores[group]?.effectDigest
                    == source.context.stores[group]?.effectDigest)
            #expect(node.context.metrics.snapshotReceivedBytes.value > 1 << 20)
            let late = try cluster.client(of: away)
            let found = try await late.get(.all)
            #expect(found.count == 7)
            #expect(found.revision == 83)
            // It goes on as any other member, also after a restart.
            _ = try await client.put([1], [1])
            #expect(try await late.get(.key([1])).count == 1)
            await cluster.stop(away)
            try await cluster.start(away)
            #expect(try await late.get(.all).count == 8)
            await late.close()
            await client.close()
        }
    }
}
