import MultiRaft
import PeerProtocol
import Primitives
import Synchronization
import Threading
import WireProtocol

/// `QuorumClock` on this machine's clocks: the source of every timestamp that the node assigns.
/// Any thread.
final class ClusterClock: Sendable {
    private let clock: Mutex<QuorumClock>
    private let alarmed = Mutex<[QuorumClock.Report]>([])

    init(own: NodeID) { clock = Mutex(QuorumClock(own: own)) }

    /// Microseconds. It runs on while the machine is suspended, as the peers' clocks do.
    static var monotonic: UInt64 { enduringNanoseconds() / 1000 }

    /// Microseconds since 1970.
    func now() -> UInt64 {
        clock.withLock { $0.bounded(wallClock: wallClockMicroseconds(), now: Self.monotonic) }
    }

    func update(_ membership: Membership) {
        clock.withLock {
            $0.update(
                voters: membership.voters.map(\.node), members: membership.members.map(\.node),
                now: Self.monotonic)
        }
    }

    func received(_ probe: PeerProbe, from peer: NodeID) {
        clock.withLock {
            if probe.isResponse {
                $0.receivedResponse(
                    from: peer, wallClock: probe.wallClock, requestedAt: probe.requestedAt,
                    now: Self.monotonic)
            } else {
                $0.receivedRequest(from: peer, wallClock: probe.wallClock, now: Self.monotonic)
            }
        }
    }

    var reports: [QuorumClock.Report] {
        clock.withLock { $0.reports(wallClock: wallClockMicroseconds(), now: Self.monotonic) }
    }

    /// The members whose clocks were out of bounds at the last `checkAlarms`.
    var alarms: [QuorumClock.Report] { alarmed.withLock { $0 } }

    /// - Returns: the alarms that began and ended since the last call.
    func checkAlarms() -> (raised: [QuorumClock.Report], cleared: [NodeID]) {
        let current = reports.filter(\.isOutOfBounds)
        return alarmed.withLock { before in
            defer { before = current }
            return (
                current.filter { new in !before.contains { $0.member == new.member } },
                before.map(\.member).filter { old in !current.contains { $0.member == old } }
            )
        }
    }
}
