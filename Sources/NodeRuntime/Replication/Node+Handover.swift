import Logging
import MultiRaft
import Primitives
import Threading

extension Node {
    /// How long a shutdown waits for other members to take over.
    private static let handoverTimeout: Duration = .seconds(5)
    private static let handoverPollInterval: Duration = .milliseconds(5)

    /// Transfers the leadership of all groups to other members, and keeps this node from leading again.
    /// Call it before closing the listeners: requests are served meanwhile.
    package func handOverLeadership() async {
        let deadline = ContinuousClock.now + Self.handoverTimeout
        var handover = ShutdownHandover()
        while true {
            let result = await withGroups {
                [transport, handover] multi -> (handover: ShutdownHandover, isDone: Bool) in
                var handover = handover
                let isDone = handover.advance(
                    &multi, now: MonotonicTime(nanoseconds: monotonicNanoseconds()),
                    isConnected: { transport.reaches($0) })
                return (handover, isDone)
            }
            guard let result else { return }
            handover = result.handover
            if result.isDone || ContinuousClock.now >= deadline { break }
            try? await Task.sleep(for: Self.handoverPollInterval)
        }
        let metadata: Logger.Metadata = [
            "transferred": "\(handover.transferredCount)",
            "not_transferred": "\(handover.failedCount + handover.pending.count)",
        ]
        if handover.pending.isEmpty {
            logger.info("leadership handover finished", metadata: metadata)
        } else {
            logger.warning("leadership handover timed out", metadata: metadata)
        }
    }
}
