/// Lists of numbers as they are typed: `3,8-15`.
enum NumberRanges {
    private static let lengthMax = 1_000_000

    /// - Returns: nil when it is no such list.
    static func parse(_ text: String) -> Set<Int>? {
        var numbers: Set<Int> = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let ends = part.split(separator: "-", omittingEmptySubsequences: false)
            guard let first = Int(ends[0]), first >= 0, ends.count <= 2,
                let last = ends.count == 2 ? Int(ends[1]) : first, last >= first,
                last - first < lengthMax
            else { return nil }
            numbers.formUnion(first...last)
        }
        return numbers
    }

    static func text(_ numbers: Set<Int>) -> String {
        var ranges: [ClosedRange<Int>] = []
        for number in numbers.sorted() {
            if let last = ranges.last, last.upperBound == number - 1 {
                ranges[ranges.count - 1] = last.lowerBound...number
            } else {
                ranges.append(number...number)
            }
        }
        return ranges.map { range in
            range.count == 1 ? "\(range.lowerBound)" : "\(range.lowerBound)-\(range.upperBound)"
        }.joined(separator: ",")
    }
}
