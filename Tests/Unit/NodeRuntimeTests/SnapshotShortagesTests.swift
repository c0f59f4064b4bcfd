import Consensus
import Primitives
import Testing

@testable import NodeRuntime

@Suite struct SnapshotShortagesTests {
    private let group = GroupID(1)
    private let snapshot = SnapshotID(source: ReplicaID(2), incarnation: 1, sequence: 1)
    private let second: UInt64 = 1_000_000_000

    private func failed(afterSeconds seconds: UInt64, stagedMiB: UInt64) -> SnapshotShortages {
        var shortages = SnapshotShortages()
        shortages.add(
            group, snapshot: snapshot, index: LogIndex(9), staged: stagedMiB << 20,
            attempt: 0..<seconds * second)
        return shortages
    }

    @Test(arguments: [(1, 61), (100, 500)] as [(UInt64, UInt64)])
    func withoutMoreSpaceTheRetryWaitsLongerThanTheAttempt(took: UInt64, due: UInt64) {
        var shortages = failed(afterSeconds: took, stagedMiB: 1)
        let reported = [due - 1, due, due + 1].map {
            shortages.takeDue(at: $0 * second, bytesLeft: 1 << 30) { _, _ in false }
        }
        #expect(reported == [[:], [group: snapshot], [:]])
        #expect(shortages.groups == [group])
    }

    @Test(arguments: [(1, 32), (1_000, 100)] as [(UInt64, UInt64)])
    func addedSpaceEndsTheWait(staged: UInt64, gain: UInt64) {
        var shortages = failed(afterSeconds: 1, stagedMiB: staged)
        let reported = [900, 500, 499 + gain, 500 + gain].map { (left: UInt64) in
            shortages.takeDue(at: 2 * second, bytesLeft: left << 20) { _, _ in false }
        }
        #expect(reported == [[:], [:], [:], [group: snapshot]])
    }

    /// Otherwise consensus would wait for the snapshot for ever.
    @Test func aGroupThatCaughtUpIsForgottenOnlyAfterItsFailureIsReported() {
        var shortages = failed(afterSeconds: 1, stagedMiB: 1)
        let reported = [2, 61, 62].map { (seconds: UInt64) in
            shortages.takeDue(at: seconds * second, bytesLeft: 0) { $1 == LogIndex(9) }
        }
        #expect(reported == [[:], [group: snapshot], [:]])
        #expect(shortages.groups.isEmpty)
    }
}
