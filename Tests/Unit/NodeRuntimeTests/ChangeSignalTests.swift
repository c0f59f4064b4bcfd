import Consensus
import Primitives
import RecordModel
import StoreAPI
import Testing
import Threading

@testable import NodeRuntime

/// A lost notification leaves a test waiting until its time limit.
@Suite(.timeLimit(.minutes(2))) struct ChangeSignalTests {
    private let signal = ChangeSignal()

    @Test func aGroupsSignalFollowsOnlyItsOwnProgress() {
        let board = StatusBoard()
        let (own, other) = (KeyspaceID.fhir.group, KeyspaceID.system.group)
        let progress: ChangeSignal = board.progress(of: own)
        func post(_ group: GroupID, applied: UInt64) -> UInt64 {
            let status = GroupStatus(
                role: .follower, term: Term(1), leader: nil, leaderNode: nil, isLearner: false,
                commitIndex: LogIndex(9), lastIndex: LogIndex(9), appliedIndex: LogIndex(applied))
            board.update(status, of: group)
            return progress.count
        }
        let counts: [UInt64] = [
            post(own, applied: 1), post(own, applied: 1), post(other, applied: 2),
            post(own, applied: 2),
        ]
        #expect(counts == [1, 1, 1, 2])
        board.levelChanged()
        board.remove(own)
        #expect(progress.count == 4)
    }

    @Test func noWaiterMissesAChange() async {
        for _ in 0..<200 {
            let seen = signal.count
            await withDiscardingTaskGroup { [signal] group in
                group.addTask { await signal.wait(after: seen) }
                group.addTask { signal.notify() }
                group.addTask { await signal.wait(after: seen) }
            }
        }
        #expect(signal.count == 200 && !Task.isCancelled)
    }

    @Test func aWaitWithoutAChangeEndsAtItsDeadline() async {
        signal.notify()
        let deadline = ContinuousClock.now + .milliseconds(20)
        await signal.wait(after: signal.count, until: deadline)
        #expect(ContinuousClock.now >= deadline)
    }

    @Test func aFollowerRunsOneRoundForManyChangesAndThenSleeps() async throws {
        let (rounds, round) = AsyncStream<UInt64>.makeStream()
        let follower = Task { [signal] in
            defer { round.finish() }
            var changes = ChangeFollower(signal, atMostEvery: .zero)
            for _ in 0..<3 { signal.notify() }
            var isPending = true
            while await changes.next(isPending: false) {
                round.yield(signal.count)
                if isPending, await changes.next(isPending: true) { round.yield(0) }
                isPending = false
            }
        }
        var seen: [UInt64] = []
        for await count in rounds {
            seen.append(count)
            if count == 0 { signal.notify() }
            guard count == 4 else { continue }
            try await Task.sleep(for: .milliseconds(20))
            follower.cancel()
        }
        #expect(seen == [3, 0, 4])
    }

    @Test func aFollowerWithAFallbackRunsWithoutAChange() async {
        var changes = ChangeFollower(signal, atMostEvery: .zero)
        #expect(await changes.next(isPending: false, fallback: Ticker.period))
        #expect(signal.count == 0)
    }

    @Test func aChangeEndsTheWaitBeforeTheFallback() async {
        var changes = ChangeFollower(signal, atMostEvery: .zero)
        let notifier = Task { [signal] in
            try await Task.sleep(for: .milliseconds(20))
            signal.notify()
        }
        defer { notifier.cancel() }
        #expect(await changes.next(isPending: false, fallback: .seconds(1_024)))
        #expect(signal.count == 1)
    }

    @Test func aNodeDoesNotAnnounceEachAuditBlock() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let store = NodeStore(try #require(cluster.running["n1"]?.node))
            let context = RequestContext(
                HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
            let seen = store.changes.count
            for number in 0..<200 {
                let put = PutRequest(key: Array("audit/block/\(number)".utf8), value: [])
                _ = try await store.submit(
                    .operation(.txn(TxnRequest(success: [.put(put)]))), context
                ).get()
            }
            // The placements are still read now and then.
            #expect(store.changes.count - seen < 150)
        }
    }

    @Test func aNodeAnnouncesAWriteToKeyspaceSystem() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let store = NodeStore(try #require(cluster.running["n1"]?.node))
            let context = RequestContext(
                HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
            for key in UInt8(1)...3 {
                let (seen, put) = (store.changes.count, PutRequest(key: [0, key], value: []))
                _ = try await store.submit(.operation(.put(put)), context).get()
                await store.changes.wait(after: seen)
                #expect(store.changes.count > seen)
            }
        }
    }
}
