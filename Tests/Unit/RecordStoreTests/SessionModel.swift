import Primitives
import RecordModel

/// What batches and sessions must do, written down without regard to cost: maps in memory, answers
/// kept as they were given.
struct SessionModel {
    struct Kept {
        var batch: RecordBatch
        var answer: BatchAnswer
    }
    struct Session {
        var answeredThrough: UInt64 = 0
        var answers: [UInt64: Kept] = [:]
    }

    var limits: SessionLimits
    var revision = Revision.initial
    var records: [Bytes: Record] = [:]
    var sessions: [LeaseID: Session] = [:]
    /// Batches that changed something or could have: for a count of what was done.
    var applied = 0

    mutating func write(
        _ batch: RecordBatch, _ token: SessionToken?, at timestamp: HybridTimestamp
    ) -> Result<BatchAnswer, CommandRefusal> {
        guard let token else { return .success(apply(batch, at: timestamp)) }
        guard var session = sessions[token.session] else {
            return .failure(.sessionNotFound(token.session))
        }
        if token.sequence <= session.answeredThrough {
            return .failure(
                .tokenForgotten(
                    sequence: token.sequence, answeredThrough: session.answeredThrough))
        }
        if let kept = session.answers[token.sequence] {
            return kept.batch == batch
                ? .success(kept.answer) : .failure(.tokenReused(sequence: token.sequence))
        }
        session.answeredThrough = max(session.answeredThrough, token.answeredThrough)
        session.answers = session.answers.filter { $0.key > session.answeredThrough }
        guard session.answers.count < limits.answersMax else {
            return .failure(
                .sessionFull(answers: limits.answersMax, bytes: limits.answerBytesMax))
        }
        let answer = apply(batch, at: timestamp)
        session.answers[token.sequence] = Kept(batch: batch, answer: answer)
        sessions[token.session] = session
        return .success(answer)
    }

    private mutating func apply(_ batch: RecordBatch, at timestamp: HybridTimestamp) -> BatchAnswer
    {
        applied += 1
        for (place, write) in batch.writes.enumerated() {
            let now = records[write.key]
            for (number, condition) in write.conditions.enumerated() {
                let holders: [Bytes]
                switch condition {
                case .modRevision(let wanted):
                    if (now?.modRevision.rawValue ?? 0) == wanted.rawValue { continue }
                    holders = []
                case .version(let wanted):
                    if (now?.version ?? 0) == wanted { continue }
                    holders = []
                case .termUnused(let term):
                    holders = keys(carrying: term)
                    if holders.isEmpty { continue }
                case .termHeldByThisOnly(let term):
                    let all = keys(carrying: term)
                    if all == [write.key] { continue }
                    holders = all.prefix(2).filter { $0 != write.key }
                }
                return BatchAnswer(
                    revision: revision, timestamp: timestamp,
                    outcome: .conflict(
                        WriteConflict(
                            write: place, condition: number, modRevision: now?.modRevision ?? .none,
                            holder: holders.first ?? [])))
            }
        }
        let next = revision.next
        var receipts: [WriteReceipt] = []
        for write in batch.writes {
            let old = records[write.key]
            switch write.change {
            case .delete:
                receipts.append(
                    WriteReceipt(
                        existed: old != nil, createRevision: old?.createRevision ?? .none,
                        version: old?.version ?? 0))
                if old != nil { revision = next }
                records[write.key] = nil
            case .put(let value, let contentType, let terms):
                let record = Record(
                    key: write.key, value: value, createRevision: old?.createRevision ?? next,
                    modRevision: next, version: (old?.version ?? 0) + 1, timestamp: timestamp,
                    terms: Array(Set(terms)).sorted(), contentType: contentType)
                receipts.append(
                    WriteReceipt(
                        existed: old != nil, createRevision: record.createRevision,
                        version: record.version))
                records[write.key] = record
                revision = next
            }
        }
        return BatchAnswer(revision: revision, timestamp: timestamp, outcome: .written(receipts))
    }

    private func keys(carrying term: IndexTerm) -> [Bytes] {
        records.values.filter { $0.terms.contains(term) }.map(\.key).sorted {
            $0.lexicographicallyPrecedes($1)
        }
    }
}
