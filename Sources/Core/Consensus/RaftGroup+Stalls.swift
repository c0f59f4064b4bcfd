import Primitives

/// The part of a replica's storage that makes no progress.
package enum StalledPart: Hashable, Sendable {
    case log
    case apply
}

/// A leader gives up leadership because its storage has stalled.
package struct StallHandover: Hashable, Sendable {
    package var cause: StalledPart
    /// Nil: no voter can take over at once, so the leader steps down and the others hold an election.
    package var target: ReplicaID?

    package init(cause: StalledPart, target: ReplicaID?) {
        self.cause = cause
        self.target = target
    }
}

/// A replica's state for `RaftSettings.detectsStalls`.
struct Stalls: Sendable {
    var lag = StorageLag()
    var isLogAlarmed = false
    var isApplyAlarmed = false
    /// The tick from which a stalled leader may try to hand over again.
    var nextHandover: UInt64 = 0
    /// Ticks by which this replica has delayed its campaign since it last knew a leader.
    var campaignDelay = 0
}

extension RaftMessage.Kind {
    /// From a follower to the leader of its term: "do not make me leader or promote me now". It reuses
    /// the refusal of a pre-vote, which a leader has no other use for, so that a leader of an earlier
    /// release decodes it and ignores it.
    static var declinesLeadership: Self { .preVoteResponse(granted: false) }
}

// Heartbeats and their responses touch no disk, so Raft alone keeps a leader whose log or state machine
// has stopped. These rules move leadership away from such a replica and keep it away
// (docs/operations/health.md). They affect liveness only: no vote is refused and no entry is committed because of
// them.
extension RaftGroup {
    /// Unapplied entries above which a follower is behind, however recent they are. Half the default of
    /// `MultiRaftSettings.maxApplyBacklog`, at which a leader refuses writes.
    package static let applyBacklogMax: UInt64 = 5_000
    /// Election timeouts by which a replica that is behind delays its campaign, at most. Long enough for
    /// a voter of the lowest priority to campaign first.
    static let campaignDelayTimeouts = 3
    /// A stalled leader hands over only to followers that acknowledge entries this many times faster
    /// than its stall has lasted, so equally slow disks never move leadership.
    static let speedFactor: UInt64 = 4
    /// Election timeouts between two attempts to hand over. Each attempt can hold writes for one.
    static let timeoutsBetweenStallHandovers: UInt64 = 3
    /// Appends queued for a stalled log above which responses that write nothing are dropped. Peers
    /// repeat their requests.
    static let stalledAppendsMax = 256

    private var stallTicks: UInt64 { UInt64(settings.electionTimeoutTicks) }

    // MARK: This replica

    var isLogStalled: Bool { stalls.lag.logWait(at: ticks) >= stallTicks }

    /// Whether this replica, as leader, would keep requests waiting for its state machine. The
    /// thresholds are below those of `leaderStall`: where all replicas are equally slow, the followers
    /// decline before the leader looks for a successor.
    var isApplyBehind: Bool {
        guard settings.detectsStalls else { return false }
        return log.needsSnapshot || log.commitIndex > log.appliedIndex + Self.applyBacklogMax
            || 2 * stalls.lag.applyWait(at: ticks) >= stallTicks
            || stalls.lag.applyLatency(at: ticks) >= stallTicks
    }

    var dropsResponses: Bool { isLogStalled && log.appendsInFlight.count >= Self.stalledAppendsMax }

    /// Called at the end of every event.
    mutating func observeStorage() {
        guard settings.detectsStalls else { return }
        stalls.lag.observeLog(oldest: log.appendsInFlight.first?.ticket, at: ticks)
        // A quarantined replica applies nothing, and has its own alarm.
        let limit = standing == .quarantined ? .zero : log.handoutLimit
        stalls.lag.observeApply(applied: log.appliedIndex, limit: limit, at: ticks)
        if isLogStalled != stalls.isLogAlarmed {
            stalls.isLogAlarmed.toggle()
            effects.alarms.append(
                stalls.isLogAlarmed ? .raised(.stalled(.log)) : .lowered(.stalled(.log)))
        }
        // Waiting for a snapshot is no stall.
        let isApplyStalled =
            stalls.lag.applyWait(at: ticks) >= stallTicks && !log.needsSnapshot
            && log.handoutCeiling == nil
        if isApplyStalled != stalls.isApplyAlarmed {
            stalls.isApplyAlarmed = isApplyStalled
            effects.alarms.append(
                isApplyStalled ? .raised(.stalled(.apply)) : .lowered(.stalled(.apply)))
        }
    }

    /// Ticks that can pass before a stall could be detected; see `quietTicks(lostNodes:)`.
    var ticksBeforeStall: Int {
        guard stalls.lag.isWaiting else { return .max }
        let waited = max(stalls.lag.logWait(at: ticks), stalls.lag.applyLatency(at: ticks))
        return settings.electionTimeoutTicks - Int(waited) - 1
    }

    /// Called when the election timer has expired. A replica that is behind lets the others campaign
    /// first. The delay is bounded, because all voters may be behind, or only this one may have the
    /// log to win.
    ///
    /// - Returns: whether the campaign waits for the next tick.
    mutating func delayCampaign() -> Bool {
        guard isApplyBehind || isAvoided(replica), !otherVoters.isEmpty,
            stalls.campaignDelay < Self.campaignDelayTimeouts * settings.electionTimeoutTicks
        else { return false }
        stalls.campaignDelay += 1
        electionElapsed -= 1
        leader = nil
        return true
    }

    // MARK: The leader's view of its followers

    mutating func receivedDecline(from peer: ReplicaID) {
        // Before a peer's first response in this term, it is a late refusal of a real pre-vote.
        guard settings.detectsStalls, let i = leadership?.position(of: peer),
            leadership!.progress[i].heardAt != nil
        else { return }
        leadership!.progress[i].lag.noteDecline(at: ticks, timeout: stallTicks)
        leadership!.progress[i].stableChecks = 0
        // The group stays awake until the decline has expired: ticks stop while it sleeps.
        leadership!.noteRequest()
        if let transfer, transfer.target == peer, transfer.term == term {
            self.transfer = nil
            if transfer.isRequested { effects.transferEnded = .timedOut }
        }
    }

    mutating func noteRegistration(of peer: ReplicaID) {
        guard let i = leadership?.position(of: peer) else { return }
        leadership!.progress[i].lag.registrationAt = ticks
    }

    mutating func timeAppend() {
        guard settings.detectsStalls else { return }
        for i in leadership!.progress.indices
        where leadership!.progress[i].matchIndex < log.lastIndex {
            leadership!.progress[i].lag.appended(log.lastIndex, at: ticks)
        }
    }

    mutating func timeAcknowledgement(through index: LogIndex, position i: Int) {
        leadership!.progress[i].lag.acknowledged(
            through: index, at: ticks, limit: Self.speedFactor * stallTicks)
    }

    /// Whether a member is sick, declines leadership, or responds to heartbeats while it acknowledges no
    /// entries. False where this replica does not lead.
    package func isLagging(_ member: ReplicaID) -> Bool {
        guard let i = leadership?.position(of: member) else { return false }
        let progress = leadership!.progress[i]
        return isAvoided(member) || progress.lag.isDeclining(at: ticks, timeout: stallTicks)
            || isLive(progress) && progress.lag.ackWait(at: ticks) >= stallTicks
    }

    /// Whether a follower's log is too slow for it to be preferred: it might stall as leader.
    func hasSlowLog(_ progress: Progress) -> Bool {
        2 * progress.lag.ackLatency(at: ticks) >= stallTicks
    }

    /// An idle group would never find out that a preferred voter's log is fast again, so the leader
    /// times an empty entry.
    mutating func retimePreferredVoters() {
        guard transfer == nil, hasCommittedInTerm, log.durableIndex == log.lastIndex,
            let own = configuration.member(replica)?.priority
        else { return }
        let isDue = leadership!.progress.contains { progress in
            hasSlowLog(progress) && !progress.lag.isTiming && isLive(progress)
                && (configuration.member(progress.replica)?.priority ?? 0) > own
                && isEligible(progress.replica)
        }
        guard isDue else { return }
        append(.empty, semantics: .first, wallClock: 0)
        sendAppendsToAll()
    }

    // MARK: Handing over

    /// What has stalled on this leader, and for how many ticks.
    private var leaderStall: (part: StalledPart, ticks: UInt64)? {
        if isLogStalled { return (.log, stalls.lag.logWait(at: ticks)) }
        let latency = stalls.lag.applyLatency(at: ticks)
        guard
            stalls.lag.applyWait(at: ticks) >= stallTicks
                || latency >= Self.speedFactor * stallTicks
        else { return nil }
        return (.apply, latency)
    }

    /// Called with each tick of a leader.
    mutating func handOverIfStalled() {
        guard transfer == nil, ticks >= stalls.nextHandover, let stall = leaderStall else { return }
        let blockedAt = stall.part == .log ? log.durableIndex : log.appliedIndex
        let followers = leadership!.progress.filter(isLive)
        let faster = followers.filter {
            $0.matchIndex > blockedAt
                && Self.speedFactor * $0.lag.ackLatency(at: ticks) <= stall.ticks
        }
        let available = faster + (stall.part == .log ? followers.filter(waitsForThisLog) : [])
        // A stalled log cannot persist a vote: the others must be a quorum without it.
        let election = configuration.voters.outcome { voter in
            voter == replica ? stall.part != .log : available.contains { $0.replica == voter }
        }
        guard election == .won else { return }
        let target = bestTarget { progress in
            faster.contains { $0.replica == progress.replica }
                && (stall.part == .log
                    || !progress.lag.hasDeclinedRecently(at: ticks, timeout: stallTicks))
        }
        let interval = Self.timeoutsBetweenStallHandovers * stallTicks
        if let target {
            beginTransfer(to: target, isRequested: false)
        } else if stall.part == .log, stall.ticks >= interval,
            available.contains(where: { isEligible($0.replica) })
        {
            becomeFollower(term: term, leader: nil)
        } else {
            return
        }
        stalls.nextHandover = ticks + interval
        effects.stallHandover = StallHandover(cause: stall.part, target: target)
    }

    /// Whether a follower is held up by the leader's log and not by its own: the leader has to read
    /// entries for it, or to persist its registration.
    private func waitsForThisLog(_ progress: Progress) -> Bool {
        progress.fetch != nil || progress.lag.registrationAt.map { ticks < $0 + stallTicks } == true
    }
}
