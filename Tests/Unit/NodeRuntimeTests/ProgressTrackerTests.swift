import PeerProtocol
import Primitives
import StoreAPI
import Testing

@testable import NodeRuntime

@Suite struct ProgressTrackerTests {
    private let tracker = ProgressTracker()
    private let own = NodeID(1)
    private let peer = NodeID(2)
    private let group = GroupID(1)
    private let start = ContinuousClock.now

    private func at(commit: UInt64, applied: UInt64) -> [PeerProbe.Position] {
        [
            PeerProbe.Position(
                group: group, commitIndex: LogIndex(commit), appliedIndex: LogIndex(applied))
        ]
    }

    private func lag(of node: NodeID, own position: [PeerProbe.Position], after seconds: Int)
        -> UInt64?
    {
        tracker.report(own: position, of: own, at: start + .seconds(seconds))[node]?.lag[group]
    }

    @Test func writesSinceTheLastProbeCountAsLagOnlyOnceThePeerIsSilent() {
        tracker.received(
            at(commit: 98, applied: 97), from: peer, own: at(commit: 100, applied: 100), at: start)
        #expect(lag(of: peer, own: at(commit: 900, applied: 900), after: 1) == 3)
        #expect(lag(of: peer, own: at(commit: 900, applied: 900), after: 3) == 803)
    }

    @Test func aMemberThatIsBehindLearnsItFromItsPeers() {
        tracker.received(
            at(commit: 500, applied: 500), from: peer, own: at(commit: 20, applied: 10), at: start)
        #expect(lag(of: own, own: at(commit: 20, applied: 10), after: 0) == 490)
        #expect(lag(of: peer, own: at(commit: 20, applied: 10), after: 0) == 0)
    }

    @Test func aProbeWithoutPositionsShowsOnlyThatThePeerIsAlive() {
        let position = at(commit: 5, applied: 5)
        tracker.received([], from: peer, own: position, at: start)
        #expect(
            tracker.report(own: position, of: own, at: start + .seconds(2))[peer]
                == MemberProgress(silence: .seconds(2), lag: [:]))
        tracker.retain([own])
        #expect(tracker.report(own: position, of: own, at: start)[peer] == nil)
    }
}
