import Primitives
import RecordModel

extension RecordReader {
    /// The terms that the index has for a live record; nil if it has no entry.
    package func derivedTerms(of key: Bytes) throws(RecordReadFailure) -> [Bytes]? {
        try read { shard throws(RecordStoreError) -> [Bytes]? in
            guard let row = try shard.newest(key) else { return nil }
            return try shard.derivedEntry(at: row.position)?.terms
        }
    }
}
