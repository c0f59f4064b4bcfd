import Foundation
import RecordModel
import RecordStore
import Testing

@testable import NodeRuntime

/// docs/operations/leader-leases.md
@Suite(.serialized) struct LeaderLeaseReadTests {
    private static let reads = 1_000

    /// Messages that the node's groups send during so many reads, one after the other; heartbeats, too.
    private func messagesForReads(at node: Node) async throws -> Int {
        let before = node.context.metrics.raftMessages.value
        for _ in 0..<Self.reads {
            _ = try await node.reads.read(.default) { reader in reader.revision }.get()
        }
        return node.context.metrics.raftMessages.value - before
    }

    @Test func readsAskNobodyOnceEveryMemberKeepsLeases() async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            cluster.leaseDriftPPM = 10_000
            await cluster.stop("n1")
            try await cluster.start("n1")
            let first = try #require(cluster.running["n1"]?.node)
            let second = try #require(cluster.running["n2"]?.node)
            while try await cluster.leader() != "n1" {
                await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
                    second.replicator.transferLeader(of: .default, to: first.id) { _ in
                        done.resume()
                    }
                }
            }
            let beforeAll = try await messagesForReads(at: first)
            #expect(beforeAll >= Self.reads)

            await cluster.stop("n2")
            try await cluster.start("n2")
            // Until its first heartbeats are answered, or while the machine is too busy for them, a leader asks.
            var withAll = Int.max
            for _ in 0..<20 where withAll >= Self.reads / 2 {
                let name = try await cluster.leader()
                let leader = try #require(cluster.running[name]?.node)
                withAll = try await messagesForReads(at: leader)
            }
            #expect(withAll < Self.reads / 2)
        }
    }

    /// Until then a leader that nobody else hears may count on this member's vote.
    @Test func aStartThatPromisesLessWaitsUntilTheEarlierPromiseIsOver() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let path = "\(cluster.path)/n1"
            cluster.leaseDriftPPM = 10_000
            await cluster.stop("n1")
            try await cluster.start("n1")
            let promised = try VotePromise.read(in: path)
            // An election timeout of 500 ms, less a few ticks.
            #expect((400_000_000..<500_000_000).contains(promised))

            cluster.leaseDriftPPM = 0
            await cluster.stop("n1")
            let begun = ContinuousClock.now
            try await cluster.start("n1")
            #expect(ContinuousClock.now - begun >= .nanoseconds(Int64(2 * promised)))
            #expect(try VotePromise.read(in: path) == 0)
        }
    }

    @Test func aDamagedPromiseIsRefused() throws {
        try withTemporaryDirectory { path in
            try VotePromise.write(455_445_544, in: path)
            #expect(try VotePromise.read(in: path) == 455_445_544)
            let file = URL(fileURLWithPath: "\(path)/promise")
            let whole = try Data(contentsOf: file)
            for position in whole.indices {
                var damaged = whole
                damaged[position] ^= 1
                try damaged.write(to: file)
                #expect(throws: ConfigurationError.self, "byte \(position)") {
                    try VotePromise.read(in: path)
                }
            }
        }
    }
}
