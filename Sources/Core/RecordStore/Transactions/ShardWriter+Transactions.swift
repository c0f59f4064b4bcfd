import Primitives
import RecordModel

/// One group's side of two-phase commit (docs/formats/transactions.md).
///
/// Invariants:
/// 1. A commit time is after each of the transaction's prepares, and before each finish.
/// 2. A finish is never refused: its locks have kept the records that it changes as they were.
/// 3. A transaction that `resolve` has not found never commits afterwards.
/// 4. An unlocked transaction writes nothing. If it has committed, it stays until an operator dismisses it.
extension ShardWriter {
    /// What `change` does with a write.
    enum WriteMode {
        case direct
        /// It checks the locks, and adds the write to `rehearsed` without applying it.
        case rehearsing
        /// The locks have been checked before.
        case committing(TransactionMark?)
    }

    func perform(_ command: TransactionCommand, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> TransactionResponse
    {
        if let refusal = state.refusal ?? command.part?.validate() { throw .refused(refusal) }
        switch command {
        case .prepare(let id, let part, let decider, let patience, _):
            return try prepare(
                part,
                as: PreparedTransaction(
                    id: id, decider: decider, time: timestamp.microseconds, patience: patience,
                    bytes: 0))
        case .decide(let id, let part, let votes, let session):
            return try decide(id, part, votes, session, at: timestamp)
        case .finish(let id, let commit):
            return try finish(id, commit, at: timestamp)
        case .abort(let id, let time):
            if state.transactionStatus.unresolved.contains(where: { $0.id == id && $0.time <= time }
            ) {
                release(id)
            }
        case .unlock(let id):
            guard var prepared = state.transactions.prepared.first(where: { $0.id == id }) else {
                break
            }
            state.transactions.prepared.removeAll { $0.id == id }
            prepared.state = .unlocked
            keep(overridden: prepared)
        case .dismiss(let id):
            if state.transactions.overridden.contains(where: {
                $0.id == id && $0.state == .contradicted
            }) {
                release(id)
            }
        case .resolve(let id, let time):
            if let decision = try decision(id) { return .committed(decision.commit) }
            #if PlantedBugs
                if PlantedBug.active == .abortNotRecorded { return .aborted(through: time) }
            #endif
            abort(through: time)
            return time <= state.transactions.forgottenThrough
                ? .forgotten : .aborted(through: state.transactions.abortedThrough)
        case .forget(let ids):
            for id in ids { try forget(id) }
        case .reject(let session, let outcome):
            if let known = try response(to: session) { return .responded(known) }
            guard let outcome else { break }
            let answer = BatchAnswer(
                revision: state.revision, timestamp: timestamp, outcome: outcome)
            try keep(answer, for: session)
            return .responded(answer)
        case .close: break
        case .lock(let id, let footprint, let group, let patience):
            guard !state.transactions.prepared.contains(where: { $0.id == id }) else { break }
            try store(
                PreparedPart(footprint: footprint, writes: [], actor: nil),
                as: PreparedTransaction(
                    id: id, decider: group, time: timestamp.microseconds, patience: patience,
                    bytes: 0))
        }
        return .done
    }

    private func prepare(_ part: TransactionPart, as given: PreparedTransaction)
        throws(RecordReadFailure) -> TransactionResponse
    {
        guard !state.transactions.prepared.contains(where: { $0.id == given.id }) else {
            throw .refused(.locked(by: given.id))
        }
        guard !state.transactions.overridden.contains(where: { $0.id == given.id }) else {
            return .aborted(through: given.time)
        }
        let (result, stored) = try rehearse(part, at: HybridTimestamp(microseconds: given.time))
        guard result.succeeded else { return .failed(result) }
        try store(stored, as: given)
        state.transactions.lastWrite = given.time
        return .prepared(
            result, time: given.time, versions: stored.writes.count,
            key: stored.writes.first?.write.key)
    }

    private func store(_ stored: PreparedPart, as given: PreparedTransaction)
        throws(RecordReadFailure)
    {
        let others = state.transactions.prepared
        let row = layout.transaction(.prepared, given.id)
        let value = TransactionValue.encode(under: row, stored.encode)
        if let last = others.last,
            others.count >= TransactionLimits.preparedMax
                || others.reduce(value.count, { $0 + $1.bytes })
                    > TransactionLimits.preparedBytesMax
        {
            throw .refused(.locked(by: last.id))
        }
        var prepared = given
        prepared.bytes = value.count
        putTransactionRow(row, value)
        state.transactions.prepared.append(prepared)
    }

    private func decide(
        _ id: TransactionID, _ part: TransactionPart, _ votes: TransactionCommand.Votes,
        _ session: TransactionCommand.Session?, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> TransactionResponse {
        if let decision = try decision(id) { return .committed(decision.commit) }
        guard votes.times.lowerBound > state.transactions.abortedThrough else {
            return .aborted(through: state.transactions.abortedThrough)
        }
        if let session, let known = try response(to: session) { return .responded(known) }
        let (result, own) = try rehearse(part, at: timestamp)
        guard result.succeeded else { return .failed(result) }
        let commit = TransactionCommit(
            time: timestamp.microseconds, versions: votes.versions + own.writes.count)
        if let session {
            var receipts = result.receipts[...]
            let answer = BatchAnswer(
                revision: own.writes.isEmpty ? state.revision : nextRevision, timestamp: timestamp,
                outcome: .written(session.receipts.compactMap { $0 ?? receipts.popFirst() }))
            try keep(answer, for: session)
        }
        try apply(own, of: id, commit, at: timestamp)
        let decision = TransactionDecision(
            id: id, commit: commit, groups: votes.groups, firstPrepare: votes.times.lowerBound)
        let row = layout.transaction(.decision, id)
        putTransactionRow(row, TransactionValue.encode(under: row, decision.encode))
        state.transactions.decisions += 1
        state.transactions.lastWrite = commit.time
        return .decided(result, commit, state.revision)
    }

    private func finish(
        _ id: TransactionID, _ commit: TransactionCommit, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> TransactionResponse {
        if var unlocked = state.transactions.overridden.first(where: { $0.id == id }) {
            if unlocked.time < commit.time, try !part(of: unlocked).writes.isEmpty {
                unlocked.state = .contradicted
                keep(overridden: unlocked)
            } else {
                release(id)
            }
            return .done
        }
        guard let prepared = state.transactions.prepared.first(where: { $0.id == id }) else {
            return .done
        }
        let part = try part(of: prepared)
        release(id)
        // A duplicate of the prepare has arrived after the first finish.
        guard prepared.time < commit.time else { return .done }
        try apply(part, of: id, commit, at: timestamp)
        return .finished(state.revision)
    }

    /// Runs the part with all checks, and changes nothing. The command must not have written anything yet.
    private func rehearse(_ part: TransactionPart, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> (PartResult, PreparedPart)
    {
        switch part {
        case .txn(let txn), .indexed(let txn, _, _, _):
            // Deletions fail such a guard too, so its writer knows the part's revision.
            if txn.guards.contains(where: { $0.fixesRevision && $0.since < state.revision }) {
                return (
                    .txn(TxnResult(succeeded: false, results: [])),
                    PreparedPart(footprint: Footprint(), writes: [], actor: nil)
                )
            }
        case .batch: break
        }
        let before = state
        writeMode = .rehearsing
        defer {
            (writeMode, rehearsed, state, leaseChanges) = (.direct, [], before, [])
            pending.rollback()
        }
        let result: PartResult =
            switch try perform(part.body, at: timestamp) {
            case .write(let answer): .batch(answer.outcome)
            case .operation(.txn(let result)): .txn(result)
            default: preconditionFailure("a transaction's part has another command's result")
            }
        guard Set(rehearsed.map(\.write.key)).count == rehearsed.count else {
            throw .refused(.duplicateKey)
        }
        return (result, PreparedPart(footprint: Footprint(part), writes: rehearsed, actor: actor))
    }

    private func apply(
        _ part: PreparedPart, of id: TransactionID, _ commit: TransactionCommit,
        at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) {
        var committed = HybridTimestamp(microseconds: commit.time)
        #if PlantedBugs
            if PlantedBug.active == .finishHasItsOwnTimestamp { committed = timestamp }
        #endif
        committed = min(committed, timestamp)
        let delay = timestamp.microseconds - committed.microseconds
        let isWhole = delay == 0 && commit.versions == part.writes.count
        (writeMode, actor) = (
            .committing(
                isWhole
                    ? nil
                    : TransactionMark(nonce: id.nonce, versions: commit.versions, delay: delay)),
            part.actor
        )
        defer { (writeMode, suppliedTerms) = (.direct, SuppliedTerms()) }
        let (planned, index) = try reading { () throws(RecordStoreError) in
            (
                try plan(RecordBatch(part.writes.map(\.write)), at: committed),
                try indexState()
            )
        }
        guard planned.changes.count == part.writes.count else {
            throw .store(.inconsistent("records have changed under the locks of transaction \(id)"))
        }
        if index?.generation == part.footprint.generation {
            for write in part.writes { suppliedTerms[write.write.key] = write.derived }
        }
        try perform(planned, at: committed)
    }

    private func response(to once: TransactionCommand.Session) throws(RecordReadFailure)
        -> BatchAnswer?
    {
        if let refusal = once.token.validate() { throw .refused(refusal) }
        return try response(to: once.token, once.fingerprint, in: session(of: once.token))
    }

    private func keep(_ answer: BatchAnswer, for once: TransactionCommand.Session)
        throws(RecordReadFailure)
    {
        try keep(answer, for: once.token, once.fingerprint, in: session(of: once.token))
    }

    private func abort(through time: UInt64) {
        state.transactions.abortedThrough = max(state.transactions.abortedThrough, time)
        note(Effect.transactionsAborted, Int64(bitPattern: time))
    }

    private func release(_ id: TransactionID) {
        state.transactions.prepared.removeAll { $0.id == id }
        state.transactions.overridden.removeAll { $0.id == id }
        putTransactionRow(layout.transaction(.prepared, id), nil)
    }

    private func keep(overridden transaction: PreparedTransaction) {
        state.transactions.overridden.removeAll { $0.id == transaction.id }
        state.transactions.overridden.append(transaction)
        state.digest.add(Effect.transactionRow)
        state.digest.add(
            layout.transaction(.prepared, transaction.id) + [transaction.state.rawValue])
    }

    private func forget(_ id: TransactionID) throws(RecordReadFailure) {
        guard let decision = try decision(id) else { return }
        putTransactionRow(layout.transaction(.decision, id), nil)
        state.transactions.decisions -= 1
        state.transactions.forgottenThrough = max(
            state.transactions.forgottenThrough, decision.firstPrepare)
        abort(through: decision.firstPrepare)
    }

    private func decision(_ id: TransactionID) throws(RecordReadFailure) -> TransactionDecision? {
        try reading { () throws(RecordStoreError) in try shard.decision(id) }
    }

    private func putTransactionRow(_ row: Bytes, _ value: Bytes?) {
        if let value { pending.put(row, value) } else { pending.delete(row) }
        state.digest.add(Effect.transactionRow)
        state.digest.add(row)
        state.digest.add(value ?? [])
    }
}
