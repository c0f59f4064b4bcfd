import Primitives
import RecordModel
import RecordStore

/// After a restore that took entries from a recovery point, the leader derives each of them again
/// (docs/formats/derived-index.md, "Verification").
extension Reindexing {
    /// nil if there is nothing to verify. It waits for a restore that sends the index. Passes wait for it.
    ///
    /// - Parameter hasEntry: true if the record's entry is known to have these terms. Otherwise the entry is read.
    /// - Returns: also the number of records that were compared.
    package static func nextVerification(
        _ view: SearchView, recordsMax: Int, hasEntry: (Record, [Bytes]) -> Bool
    ) throws -> (command: DerivedCommand, records: Int)? {
        guard let state = view.indexState, state.restoring?.isAbandoned != false,
            let from = state.verification?.cursor,
            let definition = view.definition
        else { return nil }
        let (reader, derive) = (try view.reader, index(of: definition).terms)
        let (records, following) = try Self.records(of: reader, from: from, countMax: recordsMax)
        var (repairs, bytes, next) = ([DerivedCommand.Entry](), 0, following)
        var compared: Int = 0
        for record in records {
            guard bytes < bytesMax else {
                next = record.key
                break
            }
            compared += 1
            let terms: DerivedTerms = try keepingEntry(ifDamaged: derive(record), view)
            if let derived = terms.terms, hasEntry(record, derived) { continue }
            // A restore takes no mark from a point, so the cluster has derived an entry that has one.
            guard let stored = try reader.derivedTerms(of: record.key), terms.terms != stored,
                !stored.contains(where: { $0.withUnsafeBytes(TaskQueue.isMarked) })
            else { continue }
            repairs.append(DerivedCommand.Entry(revision: record.modRevision, terms: terms))
            bytes += (terms.terms ?? []).reduce(record.key.count) { $0 + $1.count }
        }
        // A scan that was given up looks like the end of the keyspace.
        try view.checkWanted()
        let advance = DerivedCommand.Advance(from: from, to: next)
        return (.verify(pass: state.pass, repairs: repairs, advance: advance), compared)
    }
}
