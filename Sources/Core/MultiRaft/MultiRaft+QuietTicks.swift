import Primitives

// A node that has little to do is ticked mostly for nothing. Its shell may sleep through such ticks, and
// count them when it wakes.
extension MultiRaft {
    /// Groups awake beyond which to ask them all costs more than the ticks that it spares.
    private static let groupsAskedMax = 64

    /// How many of the next ticks only count, as long as nothing else happens: nobody notices when they come late,
    /// if only they come before anything that happens after them.
    ///
    /// Asked between two turns. That a request's time is up does not end them: its client is told with the tick
    /// behind them, less than two heartbeat intervals late.
    package mutating func quietTicks() -> Int {
        // What waits to be sent, to be woken or to begin is looked at with each tick.
        guard active.count <= Self.groupsAskedMax, waiting.isEmpty, wakes.count == 0,
            notBegun.isEmpty
        else { return 0 }
        let next = nextOwnTick()
        guard next > ticks + 1, !active.contains(where: { $0.quietTicks == 0 }) else { return 0 }
        let lostNodes = self.lostNodes
        guard lostNodes == lostNodesTold else { return 0 }
        return min(Int(next - ticks - 1), quietTicksOfAwake(lostNodes: lostNodes))
    }

    /// The first tick at which there may be something to do whatever the groups say: signs of life or messages
    /// that wait leave, a deadline is reached, or a node has been silent for too long. It is mutating only to avoid a copy.
    private mutating func nextOwnTick() -> UInt64 {
        let interval = UInt64(
            heldHeartbeats.isEmpty ? settings.signOfLifeTicks : settings.heartbeatTicks)
        var next = (ticks / interval + 1) * interval
        if let deadline = deadlines.firstTick { next = min(next, deadline) }
        for at in peers.indices {
            if let since = peers[at].deferred.since {
                next = min(next, since + settings.deferralTicks)
            }
            let lostAt = peers[at].lastHeard + UInt64(settings.electionTimeoutTicks) + 1
            if lostAt > ticks { next = min(next, lostAt) }
        }
        return next
    }
}
