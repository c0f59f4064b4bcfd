import RecordModel
import Synchronization

extension RecordReader {
    /// Counts the keys of a range, but walks over at most `partsMax` parts that have not been counted before (`KeyCounts`).
    /// The next call continues from there.
    package func countKeys(in keys: KeyRange, partsMax: Int) throws(RecordReadFailure) -> (
        count: Int, isComplete: Bool
    ) {
        let polls = Atomic<Int>(0)
        let isWanted = isAwaited
        var bounded = self
        bounded.isAwaited = {
            polls.add(1, ordering: .relaxed).newValue <= partsMax && isWanted?() != false
        }
        let count = try bounded.range(RangeRequest(range: keys, countOnly: true)).count
        return (max(count, 0), polls.load(ordering: .relaxed) <= partsMax)
    }
}
