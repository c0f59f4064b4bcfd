import Primitives
import StorageEngine

/// Gathers the parts of a group snapshot beside the state that it is to replace. Belongs to one
/// thread; nothing of the shard changes before `RecordStore.install`. One that is let go leaves
/// nothing behind.
package final class IncomingSnapshot {
    let replacement: any Replacement
    private let layout: KeyLayout
    private let spans: [KeySpan]
    /// Of the row that says where the snapshot stands.
    private let appliedKey: Bytes
    /// The key of the installation mark, until it is written.
    private var pendingMarkKey: Bytes?
    /// The span of the last row.
    private var position = 0
    private var last: Bytes = []
    /// Where the next part must begin.
    package private(set) var place: Bytes = []
    package private(set) var isComplete = false
    private(set) var state: AppliedState?

    /// The entry that the snapshot was applied through, and its term; nil until that row has come.
    package var appliedIndex: LogIndex? { state?.appliedIndex }
    package var appliedTerm: Term? { state?.appliedTerm }

    init(engine: any StorageEngine, layout: KeyLayout) throws(RecordStoreError) {
        self.layout = layout
        spans = layout.copiedSpans
        appliedKey = KeyLayout.applied(layout.group)
        pendingMarkKey = KeyLayout.installation(layout.group)
        let replaced = layout.replacedSpans
        replacement = try storage { () throws(StorageError) in
            try engine.makeReplacement(of: replaced)
        }
    }

    /// - Throws: `.inconsistent` or `.corruptRow` for what no correct source would have sent: the
    ///   snapshot cannot be used. `.storage` when it cannot be written here.
    package func add(_ part: GroupSnapshotPart) throws(RecordStoreError) {
        guard !isComplete, part.place == place else {
            throw .inconsistent("a part of the group snapshot is out of sequence")
        }
        for row in part.rows { try add(row) }
        guard part.isLast else {
            guard last.lexicographicallyPrecedes(part.next) else {
                throw .inconsistent("a part of the group snapshot does not advance its cursor")
            }
            place = part.next
            return
        }
        try writeMarkIfPending()
        isComplete = true
    }

    private func writeMarkIfPending() throws(RecordStoreError) {
        guard let key = pendingMarkKey else { return }
        guard let state else {
            throw .inconsistent("the group snapshot has no applied index")
        }
        let mark = InstallationMark(index: state.appliedIndex, term: state.appliedTerm)
        try write(key, mark.encode(layout.group))
        pendingMarkKey = nil
    }

    private func add(_ row: GroupSnapshotPart.Row) throws(RecordStoreError) {
        guard last.precedes(row.key) else {
            throw .inconsistent("the group snapshot's rows are out of order")
        }
        while position < spans.count, !row.key.precedes(spans[position].upper) {
            position += 1
        }
        guard position < spans.count, spans[position].contains(row.key) else {
            throw .inconsistent("the group snapshot contains a row of another group")
        }
        last = row.key
        if row.key == appliedKey {
            let state = try AppliedState(decoding: row.value, group: layout.group)
            guard state.keyspace == layout.keyspace else {
                throw .keyspaceMismatch(
                    group: layout.group, stored: state.keyspace, asked: layout.keyspace)
            }
            self.state = state
        }
        // A replacement takes keys in order, and some copied tables sort after the mark.
        if pendingMarkKey?.precedes(row.key) == true { try writeMarkIfPending() }
        try write(row.key, row.value)
    }

    private func write(_ key: Bytes, _ value: Bytes) throws(RecordStoreError) {
        try storage { () throws(StorageError) in try replacement.add(key, value) }
    }
}
