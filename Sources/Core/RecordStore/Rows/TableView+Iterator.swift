import Primitives
import StorageEngine

extension TableView {
    /// The engine's own iterator if nothing is pending. Otherwise one that moves only upwards.
    func iterator(lower: Bytes, upper: Bytes) throws(RecordStoreError) -> any EngineIterator {
        guard pending == nil else {
            return PendingIterator(self, RawRange(lower: lower, upper: upper))
        }
        return try storage { () throws(StorageError) in
            try view.makeIterator(lower: lower, upper: upper)
        }
    }
}

private final class PendingIterator: EngineIterator {
    private let tables: TableView
    private let range: RawRange
    private var cursor: TableCursor?
    private var failure: RecordStoreError?

    init(_ tables: TableView, _ range: RawRange) { (self.tables, self.range) = (tables, range) }

    var isValid: Bool { failure == nil && cursor?.key != nil }
    var key: Bytes { cursor?.key ?? [] }
    var value: Bytes { cursor?.value ?? [] }

    func seek(to key: Bytes) {
        do throws(RecordStoreError) {
            if cursor == nil {
                cursor = try tables.cursor(range)
                guard range.lower.precedes(key) else { return }
            }
            try cursor?.seek(to: key)
        } catch {
            failure = error
        }
    }

    func next() {
        do { try cursor?.advance() } catch { failure = error }
    }

    func seekBackwards(to key: Bytes) { preconditionFailure("pending rows are read upwards only") }
    func previous() { preconditionFailure("pending rows are read upwards only") }

    func checkStatus() throws(StorageError) {
        guard let failure else { return }
        if case .storage(let cause) = failure { throw cause }
        throw .inputOutput("\(failure)")
    }
}
