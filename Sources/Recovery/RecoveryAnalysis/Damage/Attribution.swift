/// Decides which authors of an outlier have a substantial share of their own
/// (docs/reference/recovery.md, "Outliers").
enum Attribution {
    /// An outlier with the changes that make it up.
    struct Finding {
        var outlier: Outlier
        /// The first interval of `changes`. The last is the outlier's.
        var start: Int
        var changes: Timeline.Cell
        /// Live before the changes.
        var records: Int
    }

    private typealias Counts = [(name: String, count: Int)]

    /// An author's changes are routine up to this many times the author's usual count in an interval.
    private static let routineFactor: Int = 3

    /// Sets `Outlier.suspects`.
    ///
    /// - Parameter findings: of one kind, in the order of their intervals.
    static func attribute(_ findings: [Finding], in series: Timeline.Series) -> [Outlier] {
        guard let first = findings.first else { return [] }
        let kind: Outlier.Kind = first.outlier.kind
        let flagged: Set<Int> = Set(findings.flatMap { $0.start...$0.outlier.interval })
        var history: [String: [(interval: Int, count: Int)]] = [:]
        for (number, cell) in series.cells.sorted(by: { $0.key < $1.key }) {
            for (name, count) in counts(kind, in: cell) {
                history[name, default: []].append((number, count))
            }
        }
        func isRoutine(_ name: String, in finding: Finding) -> Bool {
            let own = (history[name] ?? []).prefix { $0.interval <= finding.outlier.interval }
            let usual: [Int] = own.filter { !flagged.contains($0.interval) }.suffix(60)
                .map(\.count).sorted()
            return usual.count >= Outlier.historyMin
                && own.allSatisfy {
                    $0.interval < finding.start
                        || $0.count <= routineFactor * usual[usual.count / 2]
                }
        }
        let unusual: [Counts] = findings.map { finding in
            counts(kind, in: finding.changes).filter { !isRoutine($0.name, in: finding) }
        }
        // A slow author's share may be substantial only over all outliers together.
        let sums: [String: Int] = Dictionary(
            unusual.joined().map { ($0.name, $0.count) }, uniquingKeysWith: +)
        let overall: [String] = substantial(
            sums.map { (name: $0.key, count: $0.value) }, kind, of: first.records)
        return zip(findings, unusual).map { finding, own in
            var outlier: Outlier = finding.outlier
            let named: Set<String> = Set(overall + substantial(own, kind, of: finding.records))
            outlier.suspects = own.map(\.name).filter(named.contains)
            if outlier.suspects.isEmpty {
                // A small outlier, or one at a routine rate, belongs to the author of at least half of it.
                outlier.suspects = counts(kind, in: finding.changes).prefix(2)
                    .filter { 2 * $0.count >= outlier.count }.map(\.name)
            }
            return outlier
        }
    }

    private static func substantial(_ counts: Counts, _ kind: Outlier.Kind, of records: Int)
        -> [String]
    {
        let top: Int = counts.map(\.count).max() ?? 0
        let isRare: Bool = kind == .ciphertext || kind == .expunge
        return counts.filter { _, count in
            if count >= Outlier.rareMin, isRare || 2 * count >= top { return true }
            if count >= Outlier.countMin, 10 * count >= top { return true }
            return count >= Outlier.countAlways || Outlier.isShare(count, of: records)
        }.map(\.name)
    }

    /// The highest first. The empty name has the changes without an author.
    private static func counts(_ kind: Outlier.Kind, in cell: Timeline.Cell) -> Counts {
        guard cell[kind].count > 0 else { return [] }
        var counts: Counts = cell.actors.shares { $0.name.isEmpty ? 0 : $0[kind].count }
            .map { (name: $0.name, count: $0[kind].count) }
        // The tally also has the ordinary work of a pruned period, which the cell's count leaves out.
        let unnamed: Int = counts.reduce(cell[kind].count - cell.actors.others[kind].count) {
            $0 - $1.count
        }
        if unnamed > 0 {
            counts.insert(
                ("", unnamed), at: counts.firstIndex { $0.count < unnamed } ?? counts.count)
        }
        return counts
    }
}
