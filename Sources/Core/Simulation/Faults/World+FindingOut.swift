import Consensus
import Primitives

// Whether a disk that has forgotten without knowing it is found out for certain, or has forgotten what nobody
// needs: `DamageBudget` permits no other.
extension World {
    /// How the end of a log may be gone as if it had never been synced; nil where it may not.
    ///
    /// - Parameter ledger: what is left of it.
    func forgetsEnd(of seat: Seat, leaving ledger: Ledger) -> Forgetting? {
        if isFoundOut(seat, .lostEnd, leaving: ledger) { return .lostEnd }
        return unneededEnd(of: seat, leaving: ledger).map(Forgetting.unneededEnd)
    }

    /// A replica that has forgotten entries, and neither its term nor its vote, is like one that never had
    /// them, but for two things that others did on its word.
    ///
    /// - A leader counts what it has acknowledged to it, and may yet commit that. So nobody leads to whom it
    ///   has acknowledged any of what is lost, unless that is committed.
    /// - What was committed must be in the log of every later leader (Leader Completeness, thesis §3.6.3), and
    ///   the replica votes for one that lacks it. So no majority that the replica could be part of may do that:
    ///   the others in it have the entry, and refuse.
    ///
    /// - Returns: the last entry of which the second is true; nil where one of the two is not.
    func unneededEnd(of seat: Seat, leaving ledger: Ledger) -> CommittedPlace? {
        let before = seat.ledger
        // Where a snapshot had taken the place of the log, the log's old end says nothing of what is lost.
        let start = CommittedPlace(index: before.base, term: before.baseTerm)
        guard ledger.hardState.term == before.hardState.term,
            ledger.hardState.vote == before.hardState.vote, ledger.reaches(start)
        else { return nil }
        var firstLost = max(before.base, ledger.base).next
        while firstLost <= before.lastIndex,
            ledger.term(at: firstLost) == before.term(at: firstLost)
        {
            firstLost = firstLost.next
        }
        guard !isCountedOn(seat, from: firstLost) else { return nil }
        let committed = checks.groups[seat.group].committed
        var last = CommittedPlace(index: .zero, term: .zero)
        var index = min(before.lastIndex, LogIndex(UInt64(committed.count)))
        // What is not committed of a log lies behind all that is.
        while index >= firstLost, last.index == .zero {
            let term = committed[Int(index.rawValue) - 1]
            if before.term(at: index) == term { last = CommittedPlace(index: index, term: term) }
            index = index.previous
        }
        return isDefended(last, against: seat) ? last : nil
    }

    /// Whether somebody leads who may yet commit, with the replica's help, an entry from this one on.
    private func isCountedOn(_ seat: Seat, from first: LogIndex) -> Bool {
        let committed = UInt64(checks.groups[seat.group].committed.count)
        return nodes.flatMap(\.seats).contains { other in
            guard other !== seat, other.group == seat.group, other.isRunning,
                let last = other.last, last.role == .leader,
                let index = seat.acknowledged[last.term]
            else { return false }
            return index >= first && index.rawValue > committed
        }
    }

    /// Whether nobody who lacks the entry is elected with the replica's vote.
    private func isDefended(
        _ place: CommittedPlace, against seat: Seat, without lost: [Seat] = [],
        under next: JointConfiguration? = nil
    ) -> Bool {
        isOpposed(seat, without: lost, under: next) { $0.ledger.reaches(place) }
    }

    /// Whether under each configuration that any log may hold every majority with the replica has another
    /// member that opposes it.
    ///
    /// - Parameters:
    ///   - lost: those that oppose nobody any more, besides all that are lost already.
    ///   - next: voters that are about to decide, besides all that ever did.
    private func isOpposed(
        _ seat: Seat, without lost: [Seat], under next: JointConfiguration?,
        by opposes: (Seat) -> Bool
    ) -> Bool {
        (votersEver(of: seat.group) + (next.map { [$0] } ?? [])).allSatisfy { voters in
            let outcome = voters.outcome { voter in
                // Its own vote counts; seats that are given up say nothing.
                if voter == seat.replica { return true }
                guard let other = self.seat(voter, seat.group), !other.isGivenUp else { return nil }
                let isLost = budget.isLost(other) || lost.contains { $0 === other }
                return isLost || !opposes(other) ? true : nil
            }
            return outcome != .won
        }
    }

    /// - Parameters:
    ///   - ledger: what is left of the replica's log.
    ///   - lost: whose memory does not count.
    ///   - next: voters that are about to decide, besides all that ever did.
    func isFoundOut(
        _ seat: Seat, _ forgetting: Forgetting, leaving ledger: Ledger, without lost: [Seat] = [],
        under next: JointConfiguration? = nil
    ) -> Bool {
        isOpposed(seat, without: lost, under: next) { other in
            guard let record = other.ledger.peers.first(where: { $0.replica == seat.replica })
            else { return false }
            if record.incarnation == PeerRecord.quarantined { return true }
            switch forgetting {
            case .rolledBack(let incarnation):
                return record.incarnation > incarnation && record.start != 0
            case .lostEnd:
                // A term is soon told again, and part of what was lost may be. What shows until all of it is
                // back, is how far the log had reached.
                let before = seat.ledgerBeforeLoss ?? seat.ledger
                let isWhole = ledger.lastIndex >= before.lastIndex && before.sameTerms(ledger)
                return ledger.isBehind(record) && (isWhole || record.lastIndex >= before.lastIndex)
            case .unneededEnd: return false
            }
        }
    }

    /// Of every configuration that was ever written anywhere, or given to a seat as its address book.
    private func votersEver(of group: Int) -> [JointConfiguration] {
        let books = nodes.flatMap(\.seats).filter { $0.group == group }.map(\.addressBook)
        return (books + checks.groups[group].configurations.values).map(\.voters)
    }

    private func forgetful(_ group: Int) -> [Seat] {
        nodes.flatMap(\.seats).filter {
            $0.group == group && !$0.isGivenUp && $0.forgetting != nil
        }
    }

    func hasForgetful(_ group: Int) -> Bool { !forgetful(group).isEmpty }

    /// Whether those that have forgotten are found out even if these are lost, too.
    func areFoundOut(without lost: [Seat]) -> Bool {
        lost.allSatisfy { seat in
            forgetful(seat.group).allSatisfy { other in
                lost.contains { $0 === other } || isHarmless(other, without: lost)
            }
        }
    }

    /// Whether those that have forgotten are found out when these come to vote.
    func areFoundOut(_ group: Int, under next: JointConfiguration) -> Bool {
        forgetful(group).allSatisfy { isHarmless($0, under: next) }
    }

    private func isHarmless(
        _ seat: Seat, without lost: [Seat] = [], under next: JointConfiguration? = nil
    ) -> Bool {
        if case .unneededEnd(let place)? = seat.forgetting {
            return seat.ledger.reaches(place)
                || isDefended(place, against: seat, without: lost, under: next)
        }
        return hasAllBack(seat)
            || isFoundOut(
                seat, seat.forgetting!, leaving: seat.ledger, without: lost, under: next)
    }

    /// Whether a disk that had lost its log's end has been given again all that others rely on: what it had
    /// held and is committed, and no earlier a term.
    func hasAllBack(_ seat: Seat) -> Bool {
        guard case .lostEnd? = seat.forgetting, let before = seat.ledgerBeforeLoss,
            seat.ledger.hardState.term >= before.hardState.term
        else { return false }
        let committed = checks.groups[seat.group].committed
        var index = before.base.next
        while index <= min(before.lastIndex, LogIndex(UInt64(committed.count))) {
            let term = committed[Int(index.rawValue) - 1]
            if before.term(at: index) == term, !seat.ledger.holds(index, term) { return false }
            index = index.next
        }
        return true
    }
}
