import Primitives
import RecordModel
import RecordStore
import Threading

/// A piece of a group's records that the other voters are asked about.
struct PieceComparison {
    /// Nanoseconds until a piece is judged by those who have answered.
    static let patience: UInt64 = 5_000_000_000
    /// The same when they differ, and one that is there has not answered.
    static let decisionPatience: UInt64 = 30_000_000_000
    /// From when a piece is compared as it stands now: of what has been compacted since, nobody can tell.
    static let renewalInterval: UInt64 = 6_000_000_000

    var group: GroupID
    var piece: KeyPiece
    /// This replica's.
    var digest: LogicalDigest
    var answers: [NodeID: LogicalDigest] = [:]
    /// Nanoseconds of CLOCK_MONOTONIC.
    var begunAt: UInt64
    var renewedAt: UInt64

    var differs: Bool { answers.values.contains { $0 != digest } }
}

extension DigestExchange {
    /// Nil: it cannot be told.
    func digest(of piece: KeyPiece, _ group: GroupID) -> LogicalDigest? {
        reading(group) { reader throws(RecordStoreError) in try reader.digest(of: piece) }
    }

    /// The same keys as they stand now.
    func renewed(
        _ piece: KeyPiece, _ group: GroupID
    ) -> (piece: KeyPiece, digest: LogicalDigest)? {
        reading(group) { reader throws(RecordStoreError) in
            let piece = KeyPiece(
                after: piece.after, through: piece.through, revision: reader.revision,
                floor: reader.historyFloor)
            return try reader.digest(of: piece).map { (piece, $0) }
        }
    }

    func reading<Value>(
        _ group: GroupID, _ body: (RecordReader) throws(RecordStoreError) -> Value?
    ) -> Value? {
        guard let store = environment.stores[group] else { return nil }
        let generation = store.generation
        do throws(RecordStoreError) {
            return try body(try store.makeReader(unproven: true, once: true))
        } catch {
            _ = environment.stateGuard.failed(
                error, in: group, of: generation, "its records cannot be compared")
            return nil
        }
    }

    func compare(
        _ group: GroupID, _ piece: KeyPiece, _ digest: LogicalDigest, begunAt: UInt64? = nil
    ) {
        guard !otherVoters(of: group).isEmpty else { return }
        let now = monotonicNanoseconds()
        comparisons[nextComparison] = PieceComparison(
            group: group, piece: piece, digest: digest, begunAt: begunAt ?? now, renewedAt: now)
        ask(nextComparison)
        nextComparison &+= 1
    }

    /// Those that have not answered.
    private func ask(_ id: UInt64) {
        guard let comparison = comparisons[id] else { return }
        for voter in otherVoters(of: comparison.group) where comparison.answers[voter] == nil {
            send(.question(id: id, comparison.group, comparison.piece), voter)
        }
    }

    func answered(_ id: UInt64, _ digest: LogicalDigest?, by node: NodeID) {
        guard let digest, let comparison = comparisons[id] else { return }
        comparisons[id]?.answers[node] = digest
        if digest != comparison.digest { environment.stateGuard.doubt(comparison.group) }
        if otherVoters(of: comparison.group).allSatisfy({ comparisons[id]?.answers[$0] != nil }) {
            conclude(id)
        }
    }

    /// A member has another digest of the piece.
    func differs(_ piece: KeyPiece, _ group: GroupID) {
        // Members that differ tell each other so for as long as they do.
        guard disputes[group]?.piece == nil, !isComparing(piece, group) else { return }
        if let own = digest(of: piece, group) {
            compare(group, piece, own)
        } else if let own = renewed(piece, group) {
            compare(group, own.piece, own.digest)
        }
    }

    private func isComparing(_ piece: KeyPiece, _ group: GroupID) -> Bool {
        comparisons.values.contains {
            $0.group == group && $0.piece.after == piece.after && $0.piece.through == piece.through
        }
    }

    func lookAtPieces(_ now: UInt64) {
        for id in comparisons.keys.sorted() {
            guard let comparison = comparisons[id] else { continue }
            let patience =
                comparison.differs ? PieceComparison.decisionPatience : PieceComparison.patience
            let isAnswered = reached.allSatisfy {
                comparison.answers[$0] != nil || !otherVoters(of: comparison.group).contains($0)
                    || hasGivenUp($0, comparison.group)
            }
            if comparison.begunAt + patience <= now || isAnswered {
                conclude(id)
            } else if comparison.differs,
                comparison.renewedAt + PieceComparison.renewalInterval <= now,
                let own = renewed(comparison.piece, comparison.group)
            {
                comparisons[id] = nil
                compare(comparison.group, own.piece, own.digest, begunAt: comparison.begunAt)
            } else {
                ask(id)
            }
        }
        for (group, dispute) in disputes {
            guard let piece = dispute.piece, !isComparing(piece, group) else { continue }
            if otherVoters(of: group).isEmpty {
                pieceIsSettled(group)
            } else if let own = renewed(piece, group) {
                compare(group, own.piece, own.digest)
            }
        }
    }

    private func conclude(_ id: UInt64) {
        guard let comparison = comparisons.removeValue(forKey: id) else { return }
        let (group, piece) = (comparison.group, comparison.piece)
        let voters = voters(of: group)
        let answers = comparison.answers.filter { voters.contains($0.key) }
        environment.metrics.digestsCompared.add(1)
        let verdict = DigestVerdict(
            own: comparison.digest, votes: voters.contains(environment.own),
            others: Array(answers.values), voters: voters.count)
        for (node, digest) in answers where digest != comparison.digest {
            send(.difference(group, piece), node)
        }
        let isDisputed =
            disputes[group]?.piece.map { $0.after == piece.after && $0.through == piece.through }
            ?? false
        switch verdict {
        case .agreed: if isDisputed { pieceIsSettled(group) }
        case .unopposed:
            let agreeing = answers.filter { $0.value == comparison.digest }.map(\.key)
            if isDisputed, let dispute = disputes[group],
                isConceded(dispute, group, agreeing: agreeing)
            {
                pieceIsSettled(group)
            }
        case .outvoted, .disputed:
            let generation = environment.stores[group]?.generation
            // Another state may have come since, or a compaction; and a moment's fault of memory is no reason
            // for anything that is dear.
            guard digest(of: piece, group) == comparison.digest else {
                if let own = renewed(piece, group) { compare(group, own.piece, own.digest) }
                return
            }
            if verdict == .outvoted {
                environment.metrics.damageFound.add(1)
                environment.stateGuard.distrust(
                    group, of: generation,
                    "its records at revision \(piece.revision) differ from the majority's")
                return
            }
            var dispute = disputes[group] ?? Dispute()
            dispute.opponents.formUnion(
                answers.filter { $0.value != comparison.digest }.map(\.key))
            // One is enough; the next pass finds the others.
            if dispute.piece == nil || isDisputed { dispute.piece = piece }
            declare(dispute, group, "records at revision \(piece.revision)")
        }
    }
}
