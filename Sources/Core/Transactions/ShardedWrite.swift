import Primitives
import RecordModel

/// Writes a batch to several shards. With a token it is applied once, also if the shards change between retries.
package struct ShardedWrite: Procedure {
    /// `refused` and `unavailable` mean that this call wrote nothing. An earlier call with its token may have.
    package enum Outcome: Hashable, Sendable {
        /// Its revision is the deciding shard's. The receipts of the others have their own.
        case responded(BatchAnswer)
        /// `closed` asks for a newer shard map.
        case refused(CommandRefusal)
        case unavailable(shard: UInt32)
        case unknown
    }

    private enum Phase {
        case committing
        /// With the outcome for a token that has no response.
        case rejecting(Outcome)
        /// With the indices of the writes in each call.
        case locating(BatchAnswer, [[Int]])
    }

    private let keys: [Bytes]
    private let division: BatchDivision
    private var commit: TwoPhaseCommit
    private var phase = Phase.committing

    /// - Parameter division: of the batch, with at least two parts.
    package init(
        _ batch: RecordBatch, _ division: BatchDivision, token: SessionToken?, id: TransactionID
    ) {
        (keys, self.division) = (batch.writes.map(\.key), division)
        commit = TwoPhaseCommit(
            division.parts.mapValues { .batch($0) }, decider: division.decider, id: id)
        commit.session = token.map {
            (TransactionCommand.Session(token: $0, fingerprint: batch.fingerprint), division.owners)
        }
    }

    package mutating func next(_ responses: [TransactionResponse]) -> ProcedureStep<Outcome> {
        switch phase {
        case .committing:
            switch commit.next(responses) {
            case .send(let calls): return .send(calls)
            case .wait(let milliseconds): return .wait(milliseconds: milliseconds)
            case .done(let outcome): return ended(outcome)
            }
        case .rejecting(let otherwise):
            switch responses[0] {
            case .responded(let answer): return locate(answer)
            case .done: return .done(otherwise)
            case .refused(let refusal): return .done(.refused(refusal))
            default: return .done(.unavailable(shard: division.decider))
            }
        case .locating(var answer, let calls):
            for (indices, response) in zip(calls, responses) {
                guard case .revisions(let revisions) = response else { return .done(.unknown) }
                for (index, revision) in zip(indices, revisions) {
                    answer.locate(write: index, at: revision)
                }
            }
            return .done(.responded(answer))
        }
    }

    private mutating func ended(_ outcome: TwoPhaseCommit.Outcome) -> ProcedureStep<Outcome> {
        switch outcome {
        case .committed(let timestamp, let applied):
            var left = applied.mapValues { $0.result.receipts[...] }
            let receipts: [WriteReceipt] = division.owners.compactMap { shard in
                let receipt = left[shard]?.popFirst()
                return shard == division.decider
                    ? receipt : receipt?.written(at: applied[shard]?.revision ?? .none)
            }
            return .done(
                .responded(
                    BatchAnswer(
                        revision: applied[division.decider]?.revision ?? .none,
                        timestamp: timestamp, outcome: .written(receipts))))
        case .failed(let failures):
            guard let failure = division.outcome(of: failures) else { return .done(.unknown) }
            return reject(
                storing: failure,
                .responded(BatchAnswer(revision: .none, timestamp: .zero, outcome: failure)))
        case .repeated(let answer): return locate(answer)
        case .refused(.closed, _): return .done(.refused(.closed))
        case .refused(let refusal, _): return reject(storing: nil, .refused(refusal))
        case .unavailable(let shard): return .done(.unavailable(shard: shard))
        case .unknown: return .done(.unknown)
        }
    }

    /// An earlier call with the token may have committed, and may be the very cause of the conflict.
    private mutating func reject(storing failure: BatchAnswer.Outcome?, _ outcome: Outcome)
        -> ProcedureStep<Outcome>
    {
        #if PlantedBugs
            if PlantedBug.active == .retryConflictsWithItself { return .done(outcome) }
        #endif
        guard let session = commit.session?.value else { return .done(outcome) }
        phase = .rejecting(outcome)
        return .send([GroupCall(division.decider, .apply(.reject(session, failure)))])
    }

    /// The response was stored before the other shards had given their versions a revision.
    private mutating func locate(_ answer: BatchAnswer) -> ProcedureStep<Outcome> {
        let open = Dictionary(grouping: answer.unlocatedWrites.filter { $0 < keys.count }) {
            division.owners[$0]
        }.sorted { $0.key < $1.key }
        phase = .locating(answer, open.map(\.value))
        return .send(
            open.map { shard, indices in
                GroupCall(
                    shard,
                    .read(.revisions(indices.map { keys[$0] }, time: answer.timestamp.microseconds))
                )
            })
    }
}
