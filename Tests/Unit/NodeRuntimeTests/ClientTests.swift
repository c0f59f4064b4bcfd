import Primitives
import RecordModel
import SpineClient
import Synchronization
import Testing

@testable import NodeRuntime

/// What SpineClient promises of streams and leases, while members fail.
@Suite(.serialized) struct ClientTests {
    private func key(_ number: Int) -> [UInt8] { Array("k/\(number)".utf8) }

    @Test func aWatchGoesOnAtAnotherMember() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            _ = try await cluster.leader()
            let watching = try cluster.client()
            let writing = try cluster.client(of: cluster.names[2])
            var news = watching.watch(.prefix("k/")).makeAsyncIterator()
            let first = try await news.next()
            #expect(first?.events == [])
            for number in 0..<20 { try await writing.put(key(number), [1]) }
            var seen: [[UInt8]] = []
            func read(upTo count: Int) async throws {
                while seen.count < count {
                    let next = try await news.next()
                    for case .put(let record, nil) in next?.events ?? [] { seen.append(record.key) }
                }
            }
            try await read(upTo: 10)
            // The one that the watch is on.
            await cluster.stop(cluster.names[0])
            for number in 20..<40 { try await writing.put(key(number), [1]) }
            try await read(upTo: 40)
            #expect(seen == (0..<40).map(key))
            try await writing.delete(.key(key(3)))
            let last = try await news.next()
            #expect(last?.events.count == 1)
            if case .delete(let gone, _, nil)? = last?.events.first {
                #expect(gone == key(3))
            } else {
                Issue.record("\(String(describing: last))")
            }
            await watching.close()
            await writing.close()
        }
    }

    /// It answers what it has taken, and says of the rest that it was not: another member makes those puts.
    @Test func noPutIsInDoubtWhenAMemberStopsInOrder() async throws {
        final class Flag: Sendable {
            let isSet = Atomic(false)
        }
        try await TestCluster.with(nodes: 3) { cluster in
            let first = cluster.names[0]
            // Who is asked first leads nobody, so that no put waits for an election.
            if try await cluster.leader() == first {
                await cluster.stop(first)
                try await cluster.start(first)
            }
            let leader = try await cluster.leader()
            try #require(leader != first)
            let client = try cluster.client()
            let hasStopped = Flag()
            let writers = (0..<8).map { number in
                let key = key(number)
                return Task {
                    while !hasStopped.isSet.load(ordering: .relaxed) {
                        try await client.put(key, [1])
                    }
                }
            }
            try await Task.sleep(for: .milliseconds(200))
            await cluster.stop(first)
            hasStopped.isSet.store(true, ordering: .relaxed)
            for writer in writers { try await writer.value }
            await client.close()
        }
    }

    @Test func aWatchOfWhatIsCompactedSaysSo() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let client = try cluster.client()
            for number in 0..<5 { try await client.put(key(number), [1]) }
            let node = try #require(cluster.running["n1"]?.node)
            _ = await node.proposer.submit(.compact(through: Revision(4)), to: .default)
            var news = client.watch(.all, from: 2).makeAsyncIterator()
            let failure = await #expect(throws: SpineError.self) { try await news.next() }
            #expect(failure?.isRevisionUnavailable == true)
            await client.close()
        }
    }

    /// Tasks that read the same number and write the next one.
    @Test func noTransactionIsLost() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            var settings = SpineClient.Settings()
            // One at a time gets through, so the last waits for 39 others, however slow they are.
            settings.timeout = .seconds(120)
            let client = try cluster.client(settings: settings)
            let counter = key(0)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<8 {
                    group.addTask {
                        for _ in 0..<5 {
                            try await client.transact { scope in
                                let before = try await scope.get(counter)?.count ?? 0
                                scope.put(counter, Array(repeating: 1, count: before + 1))
                            }
                        }
                    }
                }
                try await group.waitForAll()
            }
            let total = try await client.get(.key(counter)).keyValues.first?.value.count
            #expect(total == 40)
            // What the body throws leaves nothing.
            await #expect(throws: CancellationError.self) {
                try await client.transact { scope in
                    scope.put(counter, [])
                    throw CancellationError()
                }
            }
            let after = try await client.get(.key(counter)).keyValues.first?.value.count
            #expect(after == 40)
            await client.close()
        }
    }

    /// Through a change of leader, for several times its length; and no longer than it is held.
    @Test func aLeaseLivesAsLongAsItIsHeld() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let client = try cluster.client()
            var lease: SpineLease? = try await client.grantLease(seconds: 10)
            try await client.put(key(0), [1], lease: lease)
            await cluster.stop(leader)
            for _ in 0..<20 {
                try await Task.sleep(for: .seconds(1))
                let hasEnded = await lease?.hasEnded
                #expect(hasEnded == false)
            }
            let count = try await client.get(.key(key(0))).count
            #expect(count == 1)
            lease = nil
            for _ in 0..<600 {
                if try await client.get(.key(key(0))).count == 0 { break }
                try await Task.sleep(for: .milliseconds(50))
            }
            let left = try await client.get(.key(key(0))).count
            #expect(left == 0)
            // Somebody else ends it.
            let other = try await client.grantLease(seconds: 4)
            try await client.put(key(1), [1], lease: other)
            let again = try cluster.client()
            let waiting = Task { await other.waitUntilEnded() }
            try await again.revokeLease(other.id)
            await waiting.value
            let otherHasEnded = await other.hasEnded
            #expect(otherHasEnded)
            await again.close()
            await client.close()
        }
    }
}
