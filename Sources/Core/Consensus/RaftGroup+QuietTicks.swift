import Primitives

// Most ticks of most groups that are awake only count: a follower hears its leader in time, a leader
// is between two heartbeats. Whoever ticks thousands of groups asks each how many such ticks lie
// ahead, leaves it alone for so long, and tells it how many have passed before anything else.
extension RaftGroup {
    /// How many of the next ticks only count, as long as nothing else happens. 0 where it is not
    /// certain: then `ticked` finds out.
    ///
    /// - Parameter lostNodes: what these ticks would be told.
    package func quietTicks(lostNodes: [NodeID]) -> Int {
        guard !isAsleep, standing == .trusted, transfer == nil, forwarded.count == 0,
            !log.needsSnapshot, snapshots.search == nil, !snapshots.isAlarmed,
            snapshots.ticksWithoutState == 0, log.damage.isEmpty, repair.alarmed == nil,
            repair.ticksWithoutProgress == 0, unread == UnreadConfigurations()
        else { return 0 }
        var quiet = electionWait - electionElapsed - 1
        if let led = leadership { quiet = quietTicks(of: led, lostNodes) }
        if settings.registersStarts {
            let told = ownStart.toldAt + UInt64(settings.electionTimeoutTicks)
            quiet = min(quiet, Int(told) - Int(ticks) - 1)
        }
        return max(0, min(quiet, ticksBeforeStall))
    }

    private func quietTicks(of led: Leadership, _ lostNodes: [NodeID]) -> Int {
        guard led.lostNodes == lostNodes, log.commitIndex == log.lastIndex, led.zoneWait == nil,
            led.narrowRound == nil,
            configurationIndex <= log.commitIndex, !configuration.voters.isJoint
        else { return 0 }
        let timeout = settings.electionTimeoutTicks
        var quiet =
            min(settings.heartbeatTicks - led.heartbeatElapsed, timeout - led.quorumElapsed) - 1
        for progress in led.progress {
            guard progress.leaving == nil else { return 0 }
            // Who is silent for an election timeout is waited for no longer.
            if isLive(progress), let heardAt = progress.heardAt {
                quiet = min(quiet, timeout - Int(ticks - heardAt) - 1)
            }
        }
        guard let usual = settings.hibernationTicks else { return quiet }
        guard led.lastIndexAtTick == log.lastIndex else { return 0 }
        // Only a drowsy leader has a limit below the usual one.
        guard led.isDrowsy || usual - led.idleTicks - 1 < quiet, let limit = idleLimit else {
            return quiet
        }
        if groupIsAtRest && allOthersSleep { quiet = min(quiet, limit - led.idleTicks - 1) }
        return quiet
    }

    /// As many ticks have passed as only count; see `quietTicks(lostNodes:)`.
    ///
    /// - Parameter now: this node's monotonic clock at the last of them.
    package mutating func quietTicksPassed(_ count: Int, now: MonotonicTime?) {
        #if DEBUG
            // A sample: the long way costs a copy of the replica and each of the ticks.
            if ticks % 32 == 0 {
                let difference = differenceOfQuietTicks(count, now: now)
                precondition(difference == nil, difference ?? "")
            }
        #endif
        countQuietTicks(count, now: now)
    }

    private mutating func countQuietTicks(_ count: Int, now: MonotonicTime?) {
        guard count > 0 else { return }
        noteClock(now)
        ticks += UInt64(count)
        guard leadership != nil else {
            electionElapsed += count
            return
        }
        leadership!.heartbeatElapsed += count
        leadership!.quorumElapsed += count
        guard settings.hibernationTicks != nil else { return }
        leadership!.idleTicks = groupIsAtRest ? leadership!.idleTicks + count : 0
    }

    /// What ticks do that `quietTicksPassed` would not do; nil when that is nothing.
    func differenceOfQuietTicks(_ count: Int, now: MonotonicTime?) -> String? {
        var ticked = self
        for i in 0..<count {
            let effects = ticked.ticked(now: now, lostNodes: leadership?.lostNodes ?? [])
            guard effects.isEmpty else { return "quiet tick \(i + 1) of \(count): \(effects)" }
        }
        var counted = self
        counted.countQuietTicks(count, now: now)
        let (a, b) = (ticked.tickedState, counted.tickedState)
        return a == b ? nil : "\(count) quiet ticks lead to \(a), not \(b)"
    }

    /// Of a sample, since each takes a copy of the replica.
    func checkQuietTicks(_ broken: inout Broken) {
        let quiet = quietTicks(lostNodes: leadership?.lostNodes ?? [])
        guard quiet > 0, ticks % 32 == 0 else { return }
        let difference = differenceOfQuietTicks(min(quiet, 2), now: clock)
        broken.unless(difference == nil, 35, difference ?? "")
    }

    /// All that ticks without effects may change.
    private var tickedState: [Int] {
        let led = leadership
        let repairing = [
            repair.turn, repair.ticksSinceAsked, repair.ticksWithoutProgress, repair.fetches.count,
        ]
        return [
            Int(ticks), Int(term.rawValue), Int(truncatingIfNeeded: clock?.nanoseconds ?? 0),
            isAsleep ? 1 : 0,
            Int(truncatingIfNeeded: leader?.rawValue ?? 0), role == .follower ? 0 : 1,
            electionElapsed, electionWait,
            Int(ownStart.toldAt), Int(recordsWrittenAt), Int(nextTicket.rawValue),
            snapshots.ticksWithoutState, log.appendsInFlight.count, work.messages.count,
            led?.heartbeatElapsed ?? 0, led?.quorumElapsed ?? 0, led?.idleTicks ?? 0,
            Int(led?.lastIndexAtTick.rawValue ?? 0), Int(led?.commitIndexAtCheck.rawValue ?? 0),
            Int(led?.round ?? 0), led?.recordRepeats ?? 0, led?.zoneWait?.ticks ?? -1,
            led?.progress.count { $0.isActive } ?? 0, led?.progress.count ?? 0,
        ] + repairing
    }
}
