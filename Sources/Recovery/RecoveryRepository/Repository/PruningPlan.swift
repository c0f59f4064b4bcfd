import BackupRepository

/// Decides which manifests stay: the required ones, and those that restoring them needs.
///
/// What stays after a deleted run begins with a point, or at a point's `archiveFrom`. Readers accept no other gap.
struct PruningPlan {
    /// Indices of the chain's entries.
    private(set) var kept: Set<Int> = []
    /// The point from which the end of the chain is kept; nil if none is usable.
    private(set) var base: Chain.Entry?

    /// - Parameters:
    ///   - required: indices of the entries that are unexpired, locked or under a legal hold.
    ///   - verifies: whether a point is intact. It is asked only about points that would replace earlier ones.
    init(_ chain: Chain, required: Set<Int>, verifies: (Chain.Entry) async throws -> Bool)
        async throws
    {
        let entries = chain.entries
        var required = required
        // The cluster checks that all of this exists, although a differential point could stand in for some of it.
        if let full = entries.lastIndex(where: {
            $0.kind == .point && $0.origin == .scheduled && $0.base == nil
        }),
            entries[full...].contains(where: { $0.base != nil })
        {
            required.formUnion(full..<entries.count)
        }
        let candidates = Self.candidates(chain)
        // `kept` has an unbroken run from a usable point, or from the chain's start, through this index.
        var runEnd: Int?
        for index in entries.indices where required.contains(index) || index == entries.count - 1 {
            let entry = entries[index]
            if runEnd != index - 1 || base == nil && entry.kind == .point {
                guard entry.kind == .segment || index == entries.count - 1 else {
                    kept.insert(index)
                    continue
                }
                let after = runEnd.map { entries[$0].sequence } ?? 0
                for point in candidates.reversed()
                where after < point.sequence && point.sequence <= entry.sequence {
                    guard try await verifies(point) else { continue }
                    base = point
                    break
                }
            }
            let first = base.flatMap { $0.archiveFrom ?? $0.sequence } ?? 0
            for earlier in (0...index).reversed() {
                guard entries[earlier].sequence >= first, earlier > runEnd ?? -1 else { break }
                kept.insert(earlier)
            }
            runEnd = index
        }
        let bases = Set(kept.compactMap { entries[$0].base?.sequence })
        kept.formUnion(entries.indices.filter { bases.contains(entries[$0].sequence) })
    }

    /// The points that can stand in for those before them.
    private static func candidates(_ chain: Chain) -> [Chain.Entry] {
        let spans = chain.spans
        return spans.indices.filter { index in
            let point = spans[index].point
            // Later segments may continue only an earlier point. And a point from one replica is no substitute for
            // an agreed one.
            return spans[..<index].allSatisfy { $0.end <= spans[index].end }
                && (point.isAgreed || point.sequence == chain.entries[0].sequence)
        }.map { spans[$0].point }
    }

    /// The runs of entries to delete, each in an order in which an interruption leaves a chain that readers accept:
    /// the start of the chain oldest first, and later runs newest first.
    func deletions(among count: Int) -> [[Int]] {
        (0..<count).split(whereSeparator: kept.contains).map {
            $0.first == 0 ? Array($0) : Array($0.reversed())
        }
    }
}
