import Primitives
import RecordModel

/// Kinds of effect in the chained digest.
enum Effect {
    static let version: UInt64 = 1
    static let compact: UInt64 = 2
    static let restoreBegin: UInt64 = 3
    static let restoreRows: UInt64 = 4
    static let restoreFinish: UInt64 = 5
    static let restoreActivate: UInt64 = 6
    static let restoreAbort: UInt64 = 7
    static let revisionsSkipped: UInt64 = 8
    static let leaseStored: UInt64 = 16
    static let leaseEnded: UInt64 = 17
    static let sessionStored: UInt64 = 18
    static let answerStored: UInt64 = 19
    static let sessionEnded: UInt64 = 20
    static let alarms: UInt64 = 21
    static let retention: UInt64 = 22
    static let holdStored: UInt64 = 23
    static let holdEnded: UInt64 = 24
    static let historyFloor: UInt64 = 25
    static let derivedRow: UInt64 = 26
    static let restoredRow: UInt64 = 27
    static let expunge: UInt64 = 28
    static let transfer: UInt64 = 29
    static let transactionRow: UInt64 = 30
    static let transactionsAborted: UInt64 = 31
    static let restoreFollow: UInt64 = 32
    static let restoreDemote: UInt64 = 33
}

extension ShardWriter {
    /// Makes a version the newest of its key, in all tables. The version before goes to `history`
    /// with its bytes as they are; a deletion goes there at once.
    ///
    /// - Parameter previous: the live version before, nil where there is none.
    func install(_ version: RecordVersion, over previous: StoredRow?) {
        let key = version.key
        if let previous { pending.put(layout.history(replacing: previous), previous.raw) }
        let stored = StoredVersion.encode(version)
        let row = previous?.key ?? layout.current(key)
        var terms: [IndexTerm] = []
        switch version.kind {
        case .put(let record):
            pending.put(row, stored)
            if previous == nil {
                pending.note(KeyChange(row: row, index: state.appliedIndex, difference: 1))
            }
            terms = record.terms
        case .deletion:
            pending.delete(row)
            if previous != nil {
                pending.note(KeyChange(row: row, index: state.appliedIndex, difference: -1))
            }
            pending.put(layout.history(key, version.modRevision, version.subRevision), stored)
        }
        index(key, from: previous?.record.terms ?? [], to: terms)
        let change = layout.change(version, over: previous?.position)
        pending.put(change.row, change.value)
        if let late = layout.late(version) { pending.put(late.row, late.value) }

        if changes != nil, eventRoom >= 0 {
            let event = WatchEvent(version, previous: previous?.record)
            eventRoom -= event.bytes
            changes?.events.append(event)
        }
        state.digest.add(Effect.version)
        state.digest.add(key)
        state.digest.add(stored)
    }
}

/// A step that can only fail by the store, within one that can also be refused.
func reading<T>(
    _ body: () throws(RecordStoreError) -> T
) throws(RecordReadFailure) -> T {
    do { return try body() } catch { throw .store(error) }
}
