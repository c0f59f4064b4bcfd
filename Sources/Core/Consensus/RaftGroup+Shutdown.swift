import Primitives

// A replica whose process is about to exit: it gives leadership away and does not take it again.
extension RaftGroup {
    /// From now on this replica starts no campaign and declines transfers. It still votes and
    /// replicates. A campaign that has already raised the term continues: the other voters may have
    /// given their votes to it.
    package mutating func shutdownBegan() -> Effects {
        isShuttingDown = true
        if role == .preCandidate { becomeFollower(term: term, leader: nil) }
        return finishEvent()
    }

    /// The target of the transfer in progress.
    package var transferTarget: ReplicaID? { transfer?.target }

    /// Voters that could take over from this leader, best first: live, not lagging, holding all committed
    /// entries, then by priority, log length and latest response. Empty where this replica does not lead.
    package var transferCandidates: [ReplicaID] {
        func rank(_ progress: Progress) -> (Int, Int, Int, UInt8, LogIndex, UInt64) {
            (
                isLive(progress) ? 1 : 0, isLagging(progress.replica) ? 0 : 1,
                progress.matchIndex >= log.commitIndex ? 1 : 0,
                configuration.member(progress.replica)?.priority ?? 0, progress.matchIndex,
                progress.heardAt ?? 0
            )
        }
        return (leadership?.progress ?? []).filter { isEligible($0.replica) }
            .sorted { rank($0) > rank($1) }.map(\.replica)
    }

    /// Aborts a leader's transfer in progress, if any, and begins one to `target`, if that is eligible.
    /// The earlier target may still campaign, which is safe: the leader lease stays forfeited.
    package mutating func transferRedirected(to target: ReplicaID?) -> Effects {
        guard leadership != nil else { return finishEvent() }
        wake()
        leadership!.noteRequest()
        if transfer?.isRequested == true { effects.transferEnded = .timedOut }
        transfer = nil
        if let target, isEligible(target) { beginTransfer(to: target, isRequested: false) }
        return finishEvent()
    }
}
