import Primitives
import RecordModel

extension RecordReader {
    /// The response that this batch got under the token; nil if the shard has none.
    package func response(to batch: RecordBatch, _ token: SessionToken) throws(RecordReadFailure)
        -> BatchAnswer?
    {
        let (shard, row) = (try shard(), layout.answer(token.session, token.sequence))
        let (session, raw) = try reading { () throws(RecordStoreError) in
            (try shard.session(token.session), try tables.value(for: row))
        }
        guard let session else { throw .refused(.sessionNotFound(token.session)) }
        guard token.sequence > session.answeredThrough else {
            throw .refused(
                .tokenForgotten(sequence: token.sequence, answeredThrough: session.answeredThrough))
        }
        guard let raw else { return nil }
        let stored = try reading { () throws(RecordStoreError) in
            try StoredAnswer(decoding: raw, under: row)
        }
        return stored.fingerprint == batch.fingerprint ? stored.answer : nil
    }

    /// Whether a write with this token would be applied now: there is no answer to it yet, and its session
    /// would take it. All else is the log's to answer.
    package func isNew(_ token: SessionToken) throws(RecordReadFailure) -> Bool {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in
            guard let session = try shard.session(token.session),
                token.sequence > session.answeredThrough
            else { return false }
            return try tables.value(for: layout.answer(token.session, token.sequence)) == nil
        }
    }
}
