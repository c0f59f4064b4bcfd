import Consensus
import MultiRaft
import Primitives

// What must come true without a request. A proposal wakes whatever sleeps, so that one asked too early
// hides a wake that was lost.
extension World {
    /// Microseconds of two election timeouts: nothing is asked for so long after a healing.
    var twoTimeouts: UInt64 { UInt64(2 * settings.electionTimeoutTicks) * tick }
    /// Microseconds after `settledAt` within which each well group has a leader. Votes may be split,
    /// restarted voters may keep promises that they have forgotten, disks work off what waits: that
    /// takes several timeouts. A wake that was lost takes for ever.
    var leaderlessMax: UInt64 { 10 * twoTimeouts }

    /// - Returns: whether the time is over in which nobody asks for anything.
    func endQuiet() -> Bool {
        let leaderless = specs.indices.filter { leadingNode(of: $0) == nil }
        let stuck = leaderless.filter { isWell($0) }
        guard now >= healedAt + twoTimeouts else { return false }
        if !stuck.isEmpty {
            guard now >= settledAt + leaderlessMax else { return false }
            for group in stuck {
                fail(
                    "no progress: group \(specs[group].id) has found no leader \(now - healedAt) µs "
                        + "after the healing, and nobody asked; \(standing(of: group))")
            }
            return false
        }
        let missing = specs.indices.filter { isWell($0) && !laggards(of: $0).isEmpty }
        if !missing.isEmpty {
            guard now >= settledAt + leaderlessMax else { return false }
            for group in missing {
                fail(
                    "no progress: \(laggards(of: group)) of group \(specs[group].id) lack what its "
                        + "leader has committed \(now - healedAt) µs after the healing, and nobody "
                        + "asked; \(standing(of: group))")
            }
            return false
        }
        isQuiet = false
        isWorking = true
        worksUntil = now + 1_500_000
        return true
    }

    /// Nodes whose replicas have not applied what the group's leader knows to be committed. They get it
    /// without a request: a member that was away asks for nothing, and its clients read what is old.
    private func laggards(of group: Int) -> [NodeID] {
        guard let leader = leadingNode(of: group)?.core?.group(specs[group].id) else { return [] }
        return nodes.filter { node in
            node.isUp && node.pausedUntil <= now
                && node.seats.contains { seat in
                    guard seat.group == group, seat.isRunning,
                        seat.ledger.damaged.isEmpty, !budget.isLost(seat),
                        leader.configuration.member(seat.replica) != nil,
                        let raft = node.core?.group(specs[group].id), raft.standing == .trusted
                    else { return false }
                    return raft.appliedIndex < leader.commitIndex
                }
        }.map(\.id)
    }

    /// The leader of the highest term that any replica is in.
    func leadingNode(of group: Int) -> Node? {
        var best: (term: Term, node: Node?)?
        for node in nodes where node.isUp {
            for seat in node.seats where seat.group == group && seat.isRunning {
                guard let last = seat.last else { continue }
                let leads = last.role == .leader
                if best.map({ ($0.term, $0.node != nil ? 1 : 0) < (last.term, leads ? 1 : 0) })
                    ?? true
                {
                    best = (last.term, leads ? node : nil)
                }
            }
        }
        return best?.node
    }

    /// Whether a majority of each set of voters runs undamaged and agrees on who they are.
    ///
    /// - Parameter countingRegistering: also those that have started anew and still register: where a
    ///   majority runs, nothing but time is needed for that.
    func isWell(_ group: Int, countingRegistering: Bool = false) -> Bool {
        var well: [ReplicaID] = []
        var configuration: Configuration?
        for node in nodes where node.isUp && node.pausedUntil <= now {
            for seat in node.seats where seat.group == group && seat.isRunning {
                guard let raft = node.core?.group(specs[group].id), seat.ledger.damaged.isEmpty,
                    raft.standing == .trusted
                        || countingRegistering && raft.standing == .registering,
                    !budget.isLost(seat)
                else { continue }
                if let known = configuration, known != raft.configuration { return false }
                configuration = raft.configuration
                well.append(seat.replica)
            }
        }
        guard let configuration else { return false }
        let voters = configuration.voters
        well.removeAll { !voters.incoming.contains($0) }
        func isQuorum(_ set: [ReplicaID]) -> Bool {
            set.isEmpty || set.count(where: well.contains) > set.count / 2
        }
        return isQuorum(voters.incoming) && isQuorum(voters.outgoing)
    }
}
