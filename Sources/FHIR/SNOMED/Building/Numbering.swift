/// Numbers the concepts for `Hierarchy`, and computes the transitive closure.
struct Numbering {
    /// A hierarchy whose closure has more runs than this is refused.
    static let runCountMax: Int = 50_000_000

    /// The number of each concept, in the order of their identifiers.
    private(set) var numbersByID: [Int]
    private(set) var numbers: [UInt64: Int]
    private(set) var parents: ListBuilder<Int> = ListBuilder()
    private(set) var children: ListBuilder<Int> = ListBuilder()
    private(set) var runs: ListBuilder<UInt32> = ListBuilder()

    /// - Parameter ids: the concepts' identifiers, which ascend.
    init(ids: [UInt64], relationships: [EditionRows.RelationshipRow]) throws(ReleaseError) {
        let count: Int = ids.count
        let indexes = [UInt64: Int](zip(ids, 0..<count)) { first, _ in first }
        var edges: [(child: Int, parent: Int)] = []
        for row in relationships where row.type == SCTID.isA && row.state.isActive {
            guard !row.isConcrete, let child = indexes[row.source], let parent = indexes[row.value]
            else {
                let missing: UInt64 = indexes[row.source] == nil ? row.source : row.value
                throw ReleaseError(
                    "concept \(row.source) is a child of "
                        + (row.isConcrete
                            ? "a concrete value" : "\(row.value), but the files lack \(missing)")
                        + "; a package is missing or a file is incomplete")
            }
            edges.append((child, parent))
        }
        edges.sort(by: <)
        let order: [Int] = try Self.postorder(ids: ids, edges: edges)
        edges = edges.map { (order[$0.child], order[$0.parent]) }.sorted(by: <)
        edges = edges.indices.filter { $0 == 0 || edges[$0] != edges[$0 - 1] }.map { edges[$0] }
        (numbersByID, numbers) = (order, indexes.mapValues { order[$0] })
        parents = ListBuilder(count: count, grouping: edges, key: \.child, value: \.parent)
        children = ListBuilder(count: count, grouping: edges, key: \.parent, value: \.child)
        for number in 0..<count {
            appendRuns(of: number)
            guard runs.values.count / 2 <= Self.runCountMax else {
                throw ReleaseError("the hierarchy needs more than \(Self.runCountMax) ranges")
            }
        }
    }

    /// Returns each concept's position in the order in which a depth-first walk leaves them.
    private static func postorder(ids: [UInt64], edges: [(child: Int, parent: Int)])
        throws(ReleaseError) -> [Int]
    {
        let below = ListBuilder<Int>(
            count: ids.count, grouping: edges, key: \.parent, value: \.child)
        let inner = ConceptSet(edges.lazy.map { Concept(number: $0.child) })
        let roots: [Int] = ids.indices.filter { !inner.contains(Concept(number: $0)) }
        let (unseen, open): (Int, Int) = (-1, -2)
        var order = [Int](repeating: unseen, count: ids.count)
        var next: Int = 0
        // No root leads to a cycle that has no parent outside itself.
        for start in roots + ids.indices where order[start] == unseen {
            var path: [(concept: Int, edge: Int)] = [(start, below.starts[start])]
            order[start] = open
            while let (concept, edge) = path.last {
                if edge == below.starts[concept + 1] {
                    order[concept] = next
                    next += 1
                    path.removeLast()
                    continue
                }
                path[path.count - 1].edge += 1
                let child: Int = below.values[edge]
                if order[child] == open {
                    let cycle: [String] = path.drop { $0.concept != child }.prefix(10).map {
                        String(ids[$0.concept])
                    }
                    throw ReleaseError(
                        "the is-a relationships form a cycle through "
                            + cycle.joined(separator: ", "))
                } else if order[child] == unseen {
                    order[child] = open
                    path.append((child, below.starts[child]))
                }
            }
        }
        return order
    }

    private mutating func appendRuns(of number: Int) {
        var pieces: [(start: UInt32, end: UInt32)] = []
        for child in children[number] {
            for at in stride(from: runs.starts[child], to: runs.starts[child + 1], by: 2) {
                pieces.append((runs.values[at], runs.values[at + 1]))
            }
        }
        pieces.append((UInt32(number), UInt32(number + 1)))
        pieces.sort { $0.start < $1.start }
        var current: (start: UInt32, end: UInt32) = pieces[0]
        for piece in pieces {
            if piece.start > current.end {
                runs.values += [current.start, current.end]
                current.start = piece.start
            }
            current.end = max(current.end, piece.end)
        }
        runs.append([current.start, current.end])
    }
}
