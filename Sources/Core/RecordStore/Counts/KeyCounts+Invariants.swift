import Primitives

extension KeyCounts {
    /// Stops at the first invariant that does not hold, but for the second, which only the shard's rows can
    /// tell. Looks at every part and every recent change: for tests.
    func checkInvariants() {
        precondition(parts[0].lower == rows.lower, "1: begins at \(parts[0].lower)")
        precondition(parts.count <= limits.partsMax, "1: \(parts.count) of \(limits.partsMax)")
        for (part, next) in zip(parts, parts.dropFirst()) {
            precondition(part.lower.precedes(next.lower), "1: \(next.lower) behind \(part.lower)")
            precondition(!belongTogether(part.count, next.count), "3: \(part) and \(next)")
        }
        var index = recent.floor
        for number in recent.start..<recent.end {
            precondition(recent[number].index >= index, "changes: \(index) before \(number)")
            index = recent[number].index
        }
    }
}
