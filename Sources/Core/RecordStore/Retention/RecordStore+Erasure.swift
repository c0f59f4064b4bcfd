import Primitives
import RecordModel
import StorageEngine
import Synchronization

extension RecordStore {
    /// Durably deletes every row of a keyspace's replica. No store of it may apply or remove rows any more.
    package static func erase(_ keyspace: KeyspaceID, in engine: any StorageEngine)
        throws(RecordStoreError)
    {
        let spans = spans(of: keyspace)
        try storage { () throws(StorageError) in
            let view = try engine.makeReadView()
            var batch = WriteBatch()
            for span in spans {
                let rows = try view.makeIterator(lower: span.lower, upper: span.upper)
                rows.seek(to: span.lower)
                try rows.checkStatus()
                if rows.isValid { batch.deleteRange(from: span.lower, to: span.upper) }
            }
            guard !batch.isEmpty else { return }
            try engine.commit(batch)
            try engine.flush()
        }
    }

    /// The engine's keys that belong to a keyspace's replica.
    package static func spans(of keyspace: KeyspaceID) -> [KeySpan] {
        KeyLayout(group: keyspace.group, keyspace: keyspace).replacedSpans
    }

    /// For a store that has been distrusted, which starts no further step.
    package func waitForRemovalStep() { removing.withLock { _ in } }
}
