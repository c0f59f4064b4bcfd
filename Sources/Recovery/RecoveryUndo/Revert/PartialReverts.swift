import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Counts the transactions of which a revert undoes some records and keeps others.
final class PartialReverts {
    /// By transaction, with a last byte of 0 for a record that stays and 1 for one that returns.
    private let marks: ExternalSorter

    init(scratch: String) { marks = ExternalSorter(scratch: scratch) }

    func add(_ step: RevertPlan.Step) throws {
        guard step.belongsToUnit else { return }
        func mark(_ transactions: [TransactionKey], _ byte: UInt8) throws {
            let keyspace: Bytes = step.keyspace.whole.name.utf8 + [0]
            for each in transactions {
                try marks.add(key: ArraySlice(keyspace + each.ordered + [byte]))
            }
        }
        try mark(step.keptTransactions, 0)
        if step.isKept || step.isWrite { try mark(step.transactions, step.isKept ? 0 : 1) }
    }

    func count() throws -> Int {
        let cursor = try marks.cursor()
        var (previous, count) = (ArraySlice<UInt8>(), 0)
        while let (key, _) = try cursor.next() {
            if key != previous, key.dropLast() == previous.dropLast() { count += 1 }
            previous = key
        }
        return count
    }
}
