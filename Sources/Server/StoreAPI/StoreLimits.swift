import RecordModel
import RecordStore
import ResourceLimits

/// The configured limits that the APIs enforce.
package struct StoreLimits: Sendable {
    /// `--max-request-bytes`.
    package var requestBytesMax: Int
    /// `--max-txn-ops`.
    package var txnOperationsMax: Int
    package var records: RecordLimits
    /// The budget for requests and responses, shared by all listeners.
    package var memory: MemoryBudget

    package init(
        requestBytesMax: Int, txnOperationsMax: Int, records: RecordLimits, memory: MemoryBudget
    ) {
        self.requestBytesMax = requestBytesMax
        self.txnOperationsMax = txnOperationsMax
        self.records = records
        self.memory = memory
    }
}
