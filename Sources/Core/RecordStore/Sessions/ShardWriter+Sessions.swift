import Primitives
import RecordModel

/// Sessions: what makes a repeated request be done once (docs/client/sessions.md).
///
/// Invariants, after each entry:
/// 1. A session has a row of `leases` under its id, and its own row in `sessions`.
/// 2. Its answers are those of tokens above `answeredThrough`; `answerCount` and `answerBytes` are
///    their number and the bytes of their values, within `SessionLimits`.
/// 3. A token whose answer is kept has been applied once; it is never applied again.
extension ShardWriter {
    func write(
        _ batch: RecordBatch, _ token: SessionToken?, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> BatchAnswer {
        if let refusal = refusal ?? batch.validate() ?? token?.validate() {
            throw .refused(refusal)
        }
        guard let token else {
            try admit(batch)
            let planned = try planWithinLimit(batch, at: timestamp)
            let answer = answer(to: planned, at: timestamp)
            try perform(planned, at: timestamp)
            return answer
        }
        return try writeOnce(batch, token, at: timestamp)
    }

    private func writeOnce(
        _ batch: RecordBatch, _ token: SessionToken, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> BatchAnswer {
        let (fingerprint, session) = (batch.fingerprint, try session(of: token))
        if var known = try response(to: token, fingerprint, in: session) {
            // The batch was written across shards that have merged since.
            for index in known.unlocatedWrites where index < batch.writes.count {
                let revision = try reading { () throws(RecordStoreError) in
                    try shard.revision(
                        of: batch.writes[index].key, committedAt: known.timestamp.microseconds)
                }
                known.locate(write: index, at: revision)
            }
            return known
        }
        try admit(batch)
        let planned = try planWithinLimit(batch, at: timestamp)
        let answer = answer(to: planned, at: timestamp)
        try perform(planned, at: timestamp)
        #if PlantedBugs
            if PlantedBug.active == .answerNotKept { return answer }
            if PlantedBug.active == .conflictNotKept, planned.changes.isEmpty { return answer }
        #endif
        try keep(answer, for: token, fingerprint, in: session)
        return answer
    }

    /// The token's stored response; nil if it is new.
    func response(to token: SessionToken, _ fingerprint: UInt64, in session: StoredSession)
        throws(RecordReadFailure) -> BatchAnswer?
    {
        guard token.sequence > session.answeredThrough else {
            throw .refused(
                .tokenForgotten(
                    sequence: token.sequence, answeredThrough: session.answeredThrough))
        }
        let row = layout.answer(token.session, token.sequence)
        let known = try reading { () throws(RecordStoreError) in
            try tables.value(for: row).map { (raw) throws(RecordStoreError) in
                try StoredAnswer(decoding: raw, under: row)
            }
        }
        guard known?.fingerprint ?? fingerprint == fingerprint else {
            throw .refused(.tokenReused(sequence: token.sequence))
        }
        return known?.answer
    }

    /// Stores a new token's response. A full session refuses the whole command, which could otherwise be applied again.
    func keep(
        _ answer: BatchAnswer, for token: SessionToken, _ fingerprint: UInt64,
        in before: StoredSession
    ) throws(RecordReadFailure) {
        var session = before
        try forget(&session, of: token.session, through: token.answeredThrough)
        let row = layout.answer(token.session, token.sequence)
        let stored = StoredAnswer(fingerprint: fingerprint, answer: answer).encode(under: row)
        session.answerCount += 1
        session.answerBytes += UInt64(stored.count)
        guard session.answerCount <= limits.sessions.answersMax,
            session.answerBytes <= limits.sessions.answerBytesMax
        else {
            throw .refused(
                .sessionFull(
                    answers: limits.sessions.answersMax, bytes: limits.sessions.answerBytesMax))
        }
        pending.put(row, stored)
        note(Effect.answerStored, token.session.rawValue)
        state.digest.add(token.sequence)
        state.digest.add(stored)
        store(session, token.session)
    }

    func session(of token: SessionToken) throws(RecordReadFailure) -> StoredSession {
        guard let session = try session(token.session) else {
            throw .refused(.sessionNotFound(token.session))
        }
        #if PlantedBugs
            if PlantedBug.active == .forgottenTokenApplied {
                var forgetful = session
                forgetful.answeredThrough = 0
                return forgetful
            }
        #endif
        return session
    }

    private func admit(_ batch: RecordBatch) throws(RecordReadFailure) {
        if let refusal = state.alarms.refusal(of: .write(batch, nil)) { throw .refused(refusal) }
        try checkLocks(reading: Footprint(.batch(batch)))
        guard layout.keyspace.isFHIR else { return }
        try shard.checkIndexed(Footprint(.batch(batch)).queries.joined().flatMap(\.alternatives))
    }

    /// The client will not ask for these answers again.
    private func forget(
        _ session: inout StoredSession, of id: LeaseID, through mark: UInt64
    ) throws(RecordReadFailure) {
        guard mark > session.answeredThrough else { return }
        let answers = layout.answers(of: id, after: session.answeredThrough, through: mark)
        session.answeredThrough = mark
        for row in try rows(in: answers) {
            pending.delete(row.key)
            session.answerCount -= 1
            session.answerBytes -= UInt64(row.bytes)
        }
    }

    // MARK: Begin and end

    func openSession(
        _ id: LeaseID, seconds: Int64
    ) throws(RecordReadFailure) -> LeaseResult {
        let count = try sessionCount()
        guard count < limits.sessions.sessionsMax else {
            throw .refused(.tooManySessions(limit: limits.sessions.sessionsMax))
        }
        let result = try grant(id, seconds)
        store(sessionCount: count + 1)
        store(StoredSession(), id)
        return result
    }

    /// The lease has ended: what it remembered goes with it.
    func endSession(_ id: LeaseID) throws(RecordReadFailure) {
        guard let session = try session(id) else { return }
        let answers = layout.answers(of: id, after: session.answeredThrough, through: .max)
        for row in try rows(in: answers) { pending.delete(row.key) }
        pending.delete(layout.session(id))
        store(sessionCount: try sessionCount() - 1)
        note(Effect.sessionEnded, id.rawValue)
    }

    // MARK: Rows

    func session(_ id: LeaseID) throws(RecordReadFailure) -> StoredSession? {
        try reading { () throws(RecordStoreError) in try shard.session(id) }
    }

    private func store(_ session: StoredSession, _ id: LeaseID) {
        let row = layout.session(id)
        let stored = session.encode(under: row)
        pending.put(row, stored)
        note(Effect.sessionStored, id.rawValue)
        state.digest.add(stored)
    }

    private func sessionCount() throws(RecordReadFailure) -> UInt64 {
        let row = layout.sessionCount
        return try reading { () throws(RecordStoreError) in
            guard let raw = try tables.value(for: row) else { return 0 }
            return try StoredSessionCount.decode(raw, under: row)
        }
    }

    private func store(sessionCount: UInt64) {
        let row = layout.sessionCount
        pending.put(row, StoredSessionCount.encode(sessionCount, under: row))
    }

    /// All of a range, gathered before any of it is deleted.
    private func rows(
        in range: RawRange
    ) throws(RecordReadFailure) -> [(key: Bytes, bytes: Int)] {
        try reading { () throws(RecordStoreError) in
            var rows: [(key: Bytes, bytes: Int)] = []
            let cursor = try tables.cursor(range)
            while let key = cursor.key {
                rows.append((key, cursor.value.count))
                try cursor.advance()
            }
            return rows
        }
    }
}

extension ShardView {
    func session(_ id: LeaseID) throws(RecordStoreError) -> StoredSession? {
        let row = layout.session(id)
        guard let raw = try tables.value(for: row) else { return nil }
        return try StoredSession(decoding: raw, under: row)
    }
}
