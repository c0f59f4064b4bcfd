import Primitives
import RecordModel
import RecordStore
import Threading

/// A request that a majority of the voters confirm a digest, for a backup.
struct DigestPoll: Sendable {
    static let timeout: UInt64 = 30_000_000_000
    /// After a request or its response may have been lost.
    static let resendInterval: UInt64 = 3_000_000_000
    /// After a replica has responded that it is behind.
    static let retryInterval: UInt64 = 50_000_000
    static let expungeCheckInterval: UInt64 = 1_000_000_000

    var group: GroupID
    var subject: DigestSubject
    /// This replica's.
    var digest: LogicalDigest
    var completion: @Sendable (ReplicaAgreement) -> Void
    var responses: [NodeID: LogicalDigest] = [:]
    /// When to ask each voter, in nanoseconds of CLOCK_MONOTONIC.
    var due: [NodeID: UInt64] = [:]
    var deadline = monotonicNanoseconds() + timeout
    var nextExpungeCheck: UInt64 = 0
}

extension DigestExchange {
    /// Asks only as many voters as a majority needs, since each must read the rows. The others follow if one of
    /// them is slow, behind or different.
    func begin(_ poll: DigestPoll) {
        var poll = poll
        let now = monotonicNanoseconds()
        let (voters, otherVoters) = (voters(of: poll.group), otherVoters(of: poll.group))
        let needed = voters.count / 2 + (voters.contains(environment.own) ? 0 : 1)
        let first = otherVoters.filter(environment.reaches).prefix(needed)
        for voter in otherVoters {
            poll.due[voter] = now + (first.contains(voter) ? 0 : DigestPoll.resendInterval / 3)
        }
        polls[nextComparison] = poll
        nextComparison &+= 1
    }

    func polled(_ id: UInt64, _ digest: LogicalDigest?, by node: NodeID) {
        guard var poll = polls[id], poll.due[node] != nil else { return }
        if digest == nil, let next = pollAfterExpunge(&poll) {
            // Under a new ID, so that late responses about the old piece are ignored.
            polls[id] = nil
            return begin(next)
        }
        let soon = monotonicNanoseconds() + DigestPoll.retryInterval
        poll.responses[node] = digest
        poll.due[node] = digest == nil ? soon : nil
        if let digest, digest != poll.digest {
            poll.due = poll.due.mapValues { min($0, soon) }
            // The comparison finds out which replica is wrong, and repairs it.
            if case .piece(let piece) = poll.subject { differs(piece, poll.group) }
        }
        polls[id] = poll
    }

    /// No replica can compute a piece's digest once it has expunged one of the keys. The voters then confirm
    /// this replica's current rows of the same keys instead, so that an expunge does not fail a long backup.
    private func pollAfterExpunge(_ poll: inout DigestPoll) -> DigestPoll? {
        let now = monotonicNanoseconds()
        guard case .piece(let piece) = poll.subject, poll.nextExpungeCheck <= now else {
            return nil
        }
        poll.nextExpungeCheck = now + DigestPoll.expungeCheckInterval
        let hasExpunge = reading(poll.group) { reader throws(RecordStoreError) in
            try reader.hasExpunge(in: piece)
        }
        guard hasExpunge == true, let own = renewed(piece, poll.group) else { return nil }
        var next = poll
        (next.subject, next.digest) = (.piece(own.piece), own.digest)
        (next.responses, next.due) = ([:], [:])
        return next
    }

    /// Sends the requests that are due, and completes the polls that are decided.
    ///
    /// - Returns: when to call it again.
    func advancePolls(_ now: UInt64) -> UInt64 {
        var next = UInt64.max
        for (id, poll) in polls {
            let voters = voters(of: poll.group)
            let responses = poll.responses.filter { voters.contains($0.key) }.values
            let same = responses.count { $0 == poll.digest }
            let agreement = ReplicaAgreement(
                agreeing: same + (voters.contains(environment.own) ? 1 : 0),
                differing: responses.count - same, voters: voters.count)
            guard !agreement.isMajority, !poll.due.isEmpty, now < poll.deadline else {
                polls[id] = nil
                poll.completion(agreement)
                continue
            }
            for (voter, due) in poll.due where due <= now {
                polls[id]?.due[voter] = now + DigestPoll.resendInterval
                switch poll.subject {
                case .piece(let piece): send(.question(id: id, poll.group, piece), voter)
                case .changes(let after, let through):
                    send(
                        .changesQuestion(id: id, poll.group, after: after, through: through), voter)
                }
            }
            next = min(next, polls[id]?.due.values.min() ?? .max)
        }
        return next
    }
}
