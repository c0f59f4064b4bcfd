import Primitives
import RecordModel

/// A long list of filters, sorted so that a test of an entry costs a binary search for each of its terms.
final class FilterTable {
    /// A shorter list is not worth sorting.
    static let filtersMin: Int = 64

    /// By their lower bounds.
    private let sorted: [TermFilter]
    /// The highest upper bound of each filter and those before it.
    private let reaches: [Bytes]
    /// It contains every filter's range.
    let hull: TermRange

    /// nil if the filters are few, or one has a test of its own, which may note the terms that it sees.
    init?(_ filters: [TermFilter]) {
        guard filters.count >= Self.filtersMin, filters.allSatisfy({ $0.accepts == nil }) else {
            return nil
        }
        let ordered: [TermFilter] = filters.sorted {
            $0.range.lower.lexicographicallyPrecedes($1.range.lower)
        }
        var (highest, uppers): (Bytes, [Bytes]) = ([], [])
        for filter in ordered {
            if highest.lexicographicallyPrecedes(filter.range.upper) {
                highest = filter.range.upper
            }
            uppers.append(highest)
        }
        sorted = ordered
        reaches = uppers
        hull = TermRange(lower: ordered[0].range.lower, upper: highest)
    }

    /// Whether one of the terms proves a match; nil if they only allow one.
    func verdict(on terms: [Bytes]) -> Bool? {
        var verdict: Bool? = false
        for term in terms {
            var (low, end): (Int, Int) = (0, sorted.count)
            while low < end {
                let middle: Int = (low + end) / 2
                if term.lexicographicallyPrecedes(sorted[middle].range.lower) {
                    end = middle
                } else {
                    low = middle + 1
                }
            }
            while end > 0, term.lexicographicallyPrecedes(reaches[end - 1]) {
                end -= 1
                guard sorted[end].matches(term) else { continue }
                if sorted[end].isExact { return true }
                verdict = nil
            }
        }
        return verdict
    }
}
