import Primitives
import RecordModel
import RecordStore

/// After a restore that took entries from a recovery point, the leader derives each of them again
/// (docs/formats/derived-index.md, "Verification").
extension Reindexing {
    /// nil if there is nothing to verify. It waits for a restore that sends the index. Passes wait for it.
    package static func nextVerification(_ view: SearchView, recordsMax: Int = recordsMax) throws
        -> DerivedCommand?
    {
        guard let state = view.indexState, state.restoring?.isAbandoned != false,
            let from = state.verification?.cursor,
            let definition = view.definition
        else { return nil }
        let (reader, derive) = (try view.reader, index(of: definition).terms)
        let (records, following) = try Self.records(of: reader, from: from, countMax: recordsMax)
        var (repairs, bytes, next) = ([DerivedCommand.Entry](), 0, following)
        for record in records {
            guard bytes < bytesMax else {
                next = record.key
                break
            }
            // A restore takes no deferral from a point, so the cluster has derived an entry that has one.
            guard let stored = try reader.derivedTerms(of: record.key),
                !stored.contains(where: { $0.withUnsafeBytes(PharmacyQueue.isDeferral) })
            else { continue }
            let terms = derive(record)
            guard terms.terms != stored else { continue }
            repairs.append(DerivedCommand.Entry(revision: record.modRevision, terms: terms))
            bytes += (terms.terms ?? []).reduce(record.key.count) { $0 + $1.count }
        }
        // A scan that was given up looks like the end of the keyspace.
        try view.checkWanted()
        return .verify(pass: state.pass, repairs: repairs, advance: .init(from: from, to: next))
    }
}
