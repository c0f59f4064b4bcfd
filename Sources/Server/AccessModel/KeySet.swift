import Primitives
import RecordModel

/// A union of key ranges.
package struct KeySet: Hashable, Sendable {
    private struct Interval: Hashable {
        var lower: Bytes
        /// Exclusive; nil is unbounded.
        var upper: Bytes?

        init(_ range: KeyRange) {
            lower = range.lower
            switch range.end {
            case .single: upper = range.lower + [0]
            case .before(let end): upper = end
            case .unbounded: upper = nil
            }
            // No key is empty, so the first key is a zero byte.
            if lower == [0] { lower = [] }
        }

        var isEmpty: Bool { upper.map { !lower.lexicographicallyPrecedes($0) } ?? false }

        func endsBefore(_ key: Bytes) -> Bool { upper?.lexicographicallyPrecedes(key) ?? false }

        func reaches(_ end: Bytes?) -> Bool { end.map { !endsBefore($0) } ?? (upper == nil) }
    }

    package static let everything = KeySet([.everything])

    /// Ascending, and neither overlapping nor adjacent.
    private var intervals: [Interval] = []

    package init(_ ranges: [KeyRange] = []) {
        let sorted = ranges.map(Interval.init).filter { !$0.isEmpty }
            .sorted { $0.lower.lexicographicallyPrecedes($1.lower) }
        for interval in sorted {
            guard let last = intervals.last, !last.endsBefore(interval.lower) else {
                intervals.append(interval)
                continue
            }
            if !last.reaches(interval.upper) {
                intervals[intervals.count - 1].upper = interval.upper
            }
        }
    }

    package var isEmpty: Bool { intervals.isEmpty }

    package var isEverything: Bool {
        intervals.first.map { $0.lower.isEmpty && $0.upper == nil } ?? false
    }

    /// A range without keys counts as its first key, so that it needs a permission too.
    package func covers(_ range: KeyRange) -> Bool {
        if isEverything { return true }
        var wanted = Interval(range)
        if wanted.isEmpty { wanted = Interval(.key(range.lower)) }
        var (low, high) = (0, intervals.count)
        while low < high {
            let middle = (low + high) / 2
            if wanted.lower.lexicographicallyPrecedes(intervals[middle].lower) {
                high = middle
            } else {
                low = middle + 1
            }
        }
        return low > 0 && intervals[low - 1].reaches(wanted.upper)
    }

    package func intersects(_ range: KeyRange) -> Bool {
        let other = Interval(range)
        return !other.isEmpty
            && intervals.contains { own in
                own.upper.map { other.lower.lexicographicallyPrecedes($0) } ?? true
                    && other.upper.map { own.lower.lexicographicallyPrecedes($0) } ?? true
            }
    }
}
