import MultiRaft
import Primitives
import RecordModel

/// A client that writes batches of records with terms, under conditions that only the record store knows.
struct RecordWriter {
    let history: HistoryClient
    var serial = 0
    var current: (id: OperationID, batch: RecordBatch)?
}

extension World {
    private static let writtenKeys: [Bytes] = ["a", "c", "r", "s", "t"].map { Array($0.utf8) }
    /// Few, so that records share them and conditions meet.
    static let terms: [IndexTerm] = ["ab", "ac", "ba", "bc", "bd"].map { text in
        let bytes = Array(text.utf8)
        return IndexTerm(name: [bytes[0]], value: [bytes[1]])
    }

    func beginWriters() {
        writers.append(RecordWriter(history: HistoryClient(9 << 40)))
        schedule(.writer(0), in: recordChance.within(1_000...200_000))
    }

    func writerActs(_ number: Int) {
        guard isWorking, writers[number].current == nil,
            report.operations.invoked < recordOperationsMax, let (node, place) = pickRecords()
        else { return schedule(.writer(number), in: recordChance.within(20_000...100_000)) }
        writers[number].serial += 1
        let serial = writers[number].serial
        let batch = makeBatch("w\(number).\(serial)")
        let body = recordChance.below(5) == 0 ? guarded(batch) : nil
        // Conditions on terms are not the history's to judge: a batch of which one does not hold has taken
        // no effect. Whether it should have, `RecordTruth` knows.
        let request = StoreRequest(.txn(compares: [], then: batch.operations, otherwise: []))
        let id = storeHistory.invoke(writers[number].history, request, at: now)
        report.operations.invoked += 1
        writers[number].current = (id, batch)
        propose(
            body ?? .write(batch, nil), at: node, place, for: .writer(number), serial: serial,
            patience: recordChance.within(100_000...2_500_000))
    }

    func writerTold(_ number: Int, _ serial: Int, _ outcome: WorkOutcome) {
        guard writers[number].serial == serial, let (id, batch) = writers[number].current else {
            return
        }
        writers[number].current = nil
        schedule(.writer(number), in: recordChance.skewed(2_000...500_000))
        if case .answer(.batch(let answer)) = outcome, let reply = batch.reply(answer) {
            storeHistory.complete(id, .answered(reply), at: now)
            report.operations.answered += 1
        } else if case .answer(.store(let reply)) = outcome, case .txn(true, _) = reply.answer {
            storeHistory.complete(id, .answered(reply), at: now)
            report.operations.answered += 1
        } else if case .unknown = outcome {
            storeHistory.complete(id, .unknown, at: now)
            report.operations.unknown += 1
        } else {
            storeHistory.complete(id, .refused, at: now)
            report.operations.refused += 1
        }
    }

    private func makeBatch(_ text: String) -> RecordBatch {
        var keys = Self.writtenKeys
        var writes: [RecordWrite] = []
        for _ in 0...recordChance.below(3) {
            let key = keys.remove(at: recordChance.below(keys.count))
            var change = RecordWrite.Change.delete
            if recordChance.below(5) > 0 {
                let terms = Self.terms.filter { _ in recordChance.below(5) < 2 }
                change = .put(value: Array(text.utf8), contentType: [], terms: terms.reversed())
            }
            writes.append(RecordWrite(key: key, change: change, conditions: makeConditions()))
        }
        return RecordBatch(writes)
    }

    /// The batch as a transaction that is done only if nothing has been written meanwhile that a query
    /// would find; nil where it deletes.
    private func guarded(_ batch: RecordBatch) -> Command.Body? {
        var puts: [Operation] = []
        for write in batch.writes {
            guard case .put(let value, _, let terms) = write.change else { return nil }
            puts.append(.put(PutRequest(key: write.key, value: value, terms: terms)))
        }
        let back = Int64(recordChance.skewed(0...30))
        let query = QueryGuard([makeClause()], since: Revision(truth.revision.rawValue - back))
        reach(.queryGuarded)
        return .operation(.txn(TxnRequest(success: puts, guards: [query])))
    }

    private func makeConditions() -> [RecordCondition] {
        let term = recordChance.pick(Self.terms)
        switch recordChance.below(12) {
        case 0: return [.termUnused(term)]
        case 1: return [.termHeldByThisOnly(term)]
        case 2: return [.version(Int64(recordChance.below(3)))]
        default: return []
        }
    }
}

extension RecordBatch {
    /// As the sequential model knows them.
    var operations: [StoreOperation] {
        writes.map { write in
            switch write.change {
            case .put(let value, _, _): .put(key: write.key, value: value)
            case .delete: .delete(.key(write.key))
            }
        }
    }

    /// What a transaction of these operations would have been answered; nil: it was not done.
    func reply(_ answer: BatchAnswer) -> StoreReply? {
        guard case .written(let receipts) = answer.outcome else { return nil }
        let answers = zip(writes, receipts).map { write, receipt -> StoreAnswer in
            if case .delete = write.change {
                return .delete(count: receipt.existed ? 1 : 0, previous: [])
            }
            return .put(previous: nil)
        }
        return StoreReply(.txn(succeeded: true, answers), revision: answer.revision)
    }
}
