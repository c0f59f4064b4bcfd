import Consensus
import Primitives
import RecordModel
import StoreAPI
import Testing

@testable import NodeRuntime

/// A learner applies what was committed while its snapshot was copied, on a machine so busy that each turn asks for the
/// longest rest.
@Suite struct ReplaysTests {
    private static let group = GroupID(1)
    private static let second: UInt64 = 1_000_000_000
    private static let backlog: UInt64 = 180_000
    private static let turn = Replays.Turn(
        entries: 20, through: .zero,
        status: GroupStatus(
            role: .follower, term: Term(1), leader: ReplicaID(1), leaderNode: nil, isLearner: true,
            commitIndex: LogIndex(backlog), lastIndex: .zero, appliedIndex: .zero),
        requests: 7, restDue: second / 10)

    /// Seconds until it has caught up, while so many entries a second go on being committed. It can apply 40,000 a
    /// second, and may rest for 100 seconds.
    private static func seconds(rate: UInt64) -> UInt64 {
        var replays = Replays()
        replays.begin(group, until: 100 * second)
        var turn = turn
        // The leader has not sent yet what it has kept.
        turn.status.commitIndex = .zero
        #expect(replays.took(turn, of: group, at: 0) == 0)
        var now: UInt64 = 0
        repeat {
            now = max(now, replays.resumesAt(group)) + second / 2_000
            turn.through = turn.through + UInt64(turn.entries)
            turn.status.commitIndex = LogIndex(backlog + now * rate / second)
            _ = replays.took(turn, of: group, at: now)
        } while turn.through < turn.status.commitIndex && now < 600 * second
        return now / second
    }

    @Test(arguments: [UInt64(3_000), 9_000])
    func itGainsAsMuchAsIsCommitted(rate: UInt64) {
        let longest = Self.backlog / rate
        #expect((longest * 3 / 4...longest).contains(Self.seconds(rate: rate)))
    }

    @Test func itRestsNoLongerThanItsTimeThoughNothingIsCommitted() {
        #expect((100...104).contains(Self.seconds(rate: 0)))
    }

    @Test func onceItIsNeededItNeverRestsAgain() {
        let needs: [String: (inout Replays.Turn) -> Void] = [
            "asked": { $0.requests += 1 }, "promoted": { $0.status.isLearner = false },
            "leads": { $0.status.role = .leader }, "may have to": { $0.status.leader = nil },
        ]
        for (name, need) in needs {
            var replays = Replays()
            replays.begin(Self.group, until: .max)
            var needed = Self.turn
            need(&needed)
            let rests = [Self.turn, Self.turn, needed, Self.turn, Self.turn].map {
                replays.took($0, of: Self.group, at: 0) > 0
            }
            #expect(rests == [true, true, false, false, false], "\(name)")
        }
    }

    @Test func requestsThatWaitForApplyAreCountedAndProbesAreNot() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let before = node.context.board.requests(of: Self.group)
            try await node.reads.read(.default, isProbe: true) { _ in }.get()
            try await node.reads.read(.default, linearizable: false) { _ in }.get()
            try await node.reads.read(.fhir) { _ in }.get()
            #expect(node.context.board.requests(of: Self.group) == before)
            try await node.reads.read(.default) { _ in }.get()
            _ = try await node.proposer.submit(
                .operation(.put(PutRequest(key: [1], value: []))), to: .default
            ).get()
            #expect(node.context.board.requests(of: Self.group) == before + 2)
        }
    }
}
