import Primitives

// Leader leases, thesis §6.4.1: an option, and measured in a clock that is handed in. A leader
// without a lease reads through ReadIndex, as ever.
extension RaftGroup {
    /// Whether this replica may answer linearizable reads by its own word.
    ///
    /// - Parameter now: read from this node's clock after the reads had come.
    package func holdsLeaderLease(at now: MonotonicTime) -> Bool {
        guard let led = leadership, hasCommittedInTerm, !isHibernating else { return false }
        return led.lease.holds(
            at: now, configuration: configurationIndex, nanoseconds: settings.leaseNanoseconds)
    }

    /// Readings only ever count from when a round was sent, so the latest that is known will do
    /// where none is at hand: it lies before the present.
    mutating func noteClock(_ now: MonotonicTime?) {
        guard let now else { return }
        clock = clock.map { max($0, now) } ?? now
    }

    /// - Returns: whether the reads are answered.
    mutating func answeredByLease(_ tokens: [UInt64], _ now: MonotonicTime?) -> Bool {
        guard let now, holdsLeaderLease(at: now) else { return false }
        leadership!.noteRequest()
        for token in tokens {
            effects.readsReady.append(ReadReady(token: token, index: log.commitIndex))
        }
        return true
    }

    /// The heartbeats that are sent next are the first to carry this round: what confirms it was sent after
    /// this reading of the clock.
    mutating func openRound(_ round: UInt64) {
        leadership!.round = round
        guard settings.leaderLease != nil, let clock else { return }
        leadership!.lease.sent(round: round, at: clock, configuration: configurationIndex)
    }

    /// With leases on, the heartbeats of each interval open a round, whether reads wait for one or not.
    mutating func openLeaseRound() {
        guard settings.leaderLease != nil, clock != nil else { return }
        openRound(leadership!.round + 1)
        // A group with one voter needs no answer, and nobody gives one.
        confirmRounds()
    }

    /// A leader has been heard, and may count on it: no vote for an election timeout of this
    /// replica's ticks, whatever terms are heard of meanwhile.
    mutating func promiseLeader() {
        promisedUntil = ticks + UInt64(settings.electionTimeoutTicks)
    }

    /// Whether a leader may hold a lease that counts on this voter. True for an election timeout
    /// after a start too: what was promised before it is forgotten.
    var keepsPromise: Bool { settings.leaderLease != nil && ticks < promisedUntil }
}
