import Primitives
import StorageEngine

/// Iterates over a range of an engine view in either direction.
final class RowCursor {
    /// nil once the range has ended.
    private var iterator: (any EngineIterator)?
    private let descending: Bool
    private var hasBegun = false

    init(_ view: any ReadView, _ rows: RawRange, descending: Bool) throws(RecordStoreError) {
        self.descending = descending
        guard !rows.isEmpty else { return }
        iterator = try storage { () throws(StorageError) in
            try view.makeIterator(lower: rows.lower, upper: rows.upper)
        }
        seek(to: descending ? rows.upper : rows.lower)
    }

    /// The next row is then the first at or beyond the key, in the cursor's direction.
    func seek(to key: Bytes) {
        if descending { iterator?.seekBackwards(to: key) } else { iterator?.seek(to: key) }
        hasBegun = false
    }

    /// The key of the next row.
    func next() throws(RecordStoreError) -> Bytes? { try step()?.key }

    private func step() throws(RecordStoreError) -> (any EngineIterator)? {
        guard let iterator else { return nil }
        if hasBegun { if descending { iterator.previous() } else { iterator.next() } }
        hasBegun = true
        if iterator.isValid { return iterator }
        try storage { () throws(StorageError) in try iterator.checkStatus() }
        self.iterator = nil
        return nil
    }

    /// The value of the row that `next` returned.
    var value: Bytes { iterator?.value ?? [] }
}
