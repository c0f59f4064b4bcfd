import Primitives
import RecordModel

/// The ranges of a shard's rows that a reader has found empty, and that no batch has written to since
/// (docs/decisions/0056-one-pass-requests.md). Reads that nearly always find nothing then need no lookup.
///
/// Invariants:
/// 1. A range that is empty from an entry has no row in any view at that entry or a later one.
/// 2. No view shows a batch after `noted`.
struct EmptyRanges: Sendable {
    enum Name: Equatable, Sendable {
        /// The live records under a key prefix.
        case records(Bytes)
        /// The same with their history.
        case versions(Bytes)
        /// The records that the derived index lacks.
        case unindexed
    }

    struct Entry: Sendable {
        let name: Name
        let rows: [RawRange]
        fileprivate var isEmpty: Bool
        /// The entry from which it is empty, or at which it was not.
        fileprivate var index: LogIndex
    }

    /// Further ranges never count as empty.
    static let countMax: Int = 16
    /// A range that had a row is looked at again after so many entries.
    static let entriesPerLook: UInt64 = 256

    private(set) var entries: [Entry] = []
    private var noted: LogIndex

    init(after index: LogIndex) { noted = index }

    /// False if the range may have a row in a view at the entry. nil asks the caller to look, and to call `learn`.
    func isEmpty(_ name: Name, at index: LogIndex) -> Bool? {
        guard let place = place(of: name) else {
            return index >= noted && entries.count < Self.countMax ? nil : false
        }
        let since: LogIndex = entries[place].index
        if entries[place].isEmpty { return since <= index }
        return index >= noted && index.rawValue >= since.rawValue + Self.entriesPerLook
            ? nil : false
    }

    mutating func learn(_ name: Name, _ rows: [RawRange], isEmpty: Bool, at index: LogIndex) {
        // A batch that the view does not show may have written there.
        guard index >= noted else { return }
        let entry = Entry(name: name, rows: rows, isEmpty: isEmpty, index: index)
        if let place = place(of: name) {
            entries[place] = entry
        } else if entries.count < Self.countMax {
            entries.append(entry)
        }
    }

    /// Call it before a batch is committed, and then `fill` each range to which that writes.
    mutating func willCommit(through index: LogIndex) { noted = max(noted, index) }

    mutating func fill(_ name: Name) {
        guard let place = place(of: name) else { return }
        (entries[place].isEmpty, entries[place].index) = (false, noted)
    }

    mutating func forget() { entries = [] }

    private func place(of name: Name) -> Int? { entries.firstIndex { $0.name == name } }
}

extension EmptyRanges.Entry {
    func isFilled(by batch: PendingWrites) -> Bool {
        isEmpty && rows.contains { batch.hasPut(in: $0) }
    }
}

/// Each of these returns false unless it is certain, and usually reads no row. Use them for a few constant prefixes.
extension RecordReader {
    /// True only if no live record's key starts with the prefix. It says nothing of past revisions.
    package func hasNoRecords(under prefix: Bytes) throws(RecordReadFailure) -> Bool {
        guard cut == nil, pendingTransactions.isEmpty else { return false }
        return try isEmpty(.records(prefix))
    }

    /// True only if no such key has any version, so that every read of one finds nothing.
    package func hasNoVersions(under prefix: Bytes) throws(RecordReadFailure) -> Bool {
        guard pendingTransactions.isEmpty else { return false }
        return try isEmpty(.versions(prefix))
    }

    /// True only if `unindexedKeys` would return none.
    package func hasNoUnindexedKeys() throws(RecordReadFailure) -> Bool { try isEmpty(.unindexed) }

    private func isEmpty(_ name: EmptyRanges.Name) throws(RecordReadFailure) -> Bool {
        // A restore or a transfer may add rows without a batch, and the caller's own read reports the refusal.
        guard !isClosed else { return false }
        if let known = counter.isEmpty(name) { return known }
        let rows: [RawRange] = layout.rows(of: name)
        var hasNone: Bool = true
        do throws(RecordStoreError) {
            for range in rows where hasNone { hasNone = try tables.cursor(range).key == nil }
        } catch {
            throw .store(error)
        }
        counter.learn(name, rows, isEmpty: hasNone)
        return hasNone
    }
}

extension KeyLayout {
    fileprivate func rows(of name: EmptyRanges.Name) -> [RawRange] {
        switch name {
        case .records(let start): [current(in: .prefix(start))]
        case .versions(let start): [current(in: .prefix(start)), history(in: .prefix(start))]
        case .unindexed: [derivedRange(.pending), derivedRange(.failed)]
        }
    }
}
