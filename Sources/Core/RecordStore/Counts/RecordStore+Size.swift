import StorageEngine

extension RecordStore {
    /// The disk space of this replica, after compression and without rows that are only in memory.
    package var approximateBytes: UInt64 {
        layout.dataRanges.reduce(0) { $0 + engine.approximateBytes(from: $1.lower, to: $1.upper) }
    }
}
