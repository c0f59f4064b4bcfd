import Synchronization
import Threading

/// When a request reached the cluster, in microseconds since 1970.
///
/// A request may lie unread in a socket while this process is stopped. One that is read soon after a stall may therefore
/// be as old as the stall.
package struct RequestArrival: Sendable {
    /// nil unless the process runs `watchForStalls`.
    package static var current: RequestArrival? { FHIRContext.current?.values.arrival }

    private static let stallMin: UInt64 = 1_500_000
    /// The running time in which the requests that arrived during a stall are read.
    private static let backlogTime: UInt64 = 5_000_000

    private struct Stalls {
        var lastTick: UInt64
        var start: UInt64 = 0
        var backlogEnd: UInt64 = 0

        mutating func tick(at now: UInt64) {
            if now > lastTick + stallMin {
                if lastTick >= backlogEnd { start = lastTick }
                backlogEnd = now + backlogTime
            }
            (lastTick, backlogEnd) = (now, min(backlogEnd, now + backlogTime))
        }
    }

    private static let stalls = Mutex<Stalls?>(nil)

    package let earliest: UInt64
    package let latest: UInt64

    /// Of a request that has just been read.
    ///
    /// - Parameter stated: `earliest` at the member that has forwarded it.
    package init?(stated: UInt64? = nil) {
        let known: Stalls? = Self.stalls.withLock {
            $0?.tick(at: wallClockMicroseconds())
            return $0
        }
        guard let known else { return nil }
        latest = known.lastTick
        earliest = min(
            stated ?? .max, known.lastTick < known.backlogEnd ? known.start : known.lastTick)
    }

    /// Until the task is cancelled.
    package static func watchForStalls() async {
        stalls.withLock { $0 = Stalls(lastTick: wallClockMicroseconds()) }
        await SharedPoller.background.wait {
            stalls.withLock { $0?.tick(at: wallClockMicroseconds()) }
            return false
        }
    }
}
