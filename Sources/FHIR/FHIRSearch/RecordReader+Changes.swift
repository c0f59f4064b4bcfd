import Primitives
import RecordModel
import RecordStore

extension RecordReader {
    /// Beyond this many changes, reading the records again is cheaper than looking for a changed one.
    private static let changesMax = 20_000

    /// False if a key under one of the prefixes may have changed between the revisions.
    package func isUnchanged(_ prefixes: [Bytes], after first: Revision, through last: Revision)
        throws
        -> Bool
    {
        guard first >= historyFloor, first > .none, first <= last,
            last.rawValue - first.rawValue <= Self.changesMax
        else { return false }
        let log = try changeLog(
            in: .first(of: first.next) ..< .first(of: last.next), descending: false)
        var count = 0
        while let change = try log.next() {
            count += 1
            if count > Self.changesMax || prefixes.contains(where: change.key.starts(with:)) {
                return false
            }
        }
        return true
    }
}
