import Primitives
import RecordModel
import RecordStore

/// Chooses the view for each attempt of a read in one group, so that a stream of transactions cannot starve it.
///
/// A transaction that committed before the read began is applied or prepared in the first view. The read moves to a
/// newer moment only when one of those has ended. At each moment it waits only for the transactions prepared by then.
struct LockedRead: Sendable {
    private enum View {
        case unguarded
        case guarded
        /// The request's own moment.
        case given(UInt64, Revision?)
        case chosen(UInt64)
    }

    private var view: View
    private let isOfOneKey: Bool
    private let first: (revision: Revision, time: UInt64)
    /// The transactions of the first view that had not ended when the moment was chosen.
    private var earlier: [PreparedTransaction]

    init(first reader: RecordReader, isOfOneKey: Bool) {
        view =
            reader.moment.map { .given($0, reader.cut?.revision) }
            ?? (reader.meetsPreparedWrites ? .guarded : .unguarded)
        self.isOfOneKey = isOfOneKey
        first = (reader.revision, reader.newestTimestamp.microseconds)
        earlier = reader.transactionStatus.prepared
    }

    /// - Parameter hasWaited: the transaction that refused the last attempt has ended.
    mutating func view(of reader: RecordReader, hasWaited: Bool) throws(RecordReadFailure)
        -> RecordReader
    {
        switch view {
        case .unguarded: return reader
        case .given(let time, let revision):
            return reader.moment == time ? reader : try reader.at(moment: time, revision: revision)
        case .guarded where !hasWaited:
            var guarded = reader
            guarded.meetsPreparedWrites = true
            return guarded
        // The key's next writer was prepared after the read began.
        case .guarded where isOfOneKey: return reader
        case .guarded, .chosen:
            let remaining = earlier.filter(Set(reader.transactionStatus.prepared).contains)
            if case .chosen(let time) = view, remaining.count == earlier.count {
                do { return try reader.at(moment: time) } catch {
                    // A short retention can pass the moment during the wait.
                    guard case .refused(.compacted) = error else { throw error }
                }
            }
            // A late version must not appear at the first revision, which the request may name.
            let time =
                reader.revision == first.revision ? first.time : reader.newestTimestamp.microseconds
            (view, earlier) = (.chosen(time), remaining)
            return try reader.at(moment: time)
        }
    }
}
