import Primitives

/// A bucket's B+tree, built from the left: one node is open on each level, and is written when the
/// next element has no room in it. So children stand before their parents, and memory is that of one
/// node a level.
struct BoltTree: Sendable {
    /// From the leaves up. There is a level above as soon as a node of this one has been written.
    private var open: [BoltNode] = []

    mutating func add(_ element: BoltNode.Element, to pages: inout BoltPages) {
        add(element, level: 0, &pages)
    }

    /// Writes what is open.
    ///
    /// - Returns: the root's page; nil: nothing was added.
    mutating func finish(_ pages: inout BoltPages) -> UInt64? {
        var level = 0
        while level < open.count {
            let node = open[level]
            let id = pages.write(node)
            level += 1
            if level == open.count { return id }
            add(BoltNode.Element(key: node.firstKey, child: id), level: level, &pages)
        }
        return nil
    }

    private mutating func add(
        _ element: BoltNode.Element, level: Int, _ pages: inout BoltPages
    ) {
        if level == open.count { open.append(BoltNode(isLeaf: level == 0)) }
        // bbolt ends the process when it merges a node whose parent has no other child
        // (`node.rebalance`). The last child moves on, so that every branch has two at least.
        let elementsMin = level == 0 ? 1 : 3
        if !open[level].hasRoom(for: element), open[level].elements.count >= elementsMin {
            var next = BoltNode(isLeaf: level == 0)
            if level > 0 { next.append(open[level].removeLast()) }
            let full = open[level]
            open[level] = next
            let id = pages.write(full)
            add(BoltNode.Element(key: full.firstKey, child: id), level: level + 1, &pages)
        }
        open[level].append(element)
    }
}

/// Where nodes go: numbered as they come, and written unless the file is only measured.
struct BoltPages: Sendable {
    let isMeasured: Bool
    /// Pages that have a number.
    var count: UInt64 = 0
    /// Whole pages that nobody has taken yet.
    var output = ByteWriter()

    /// - Returns: the number of the node's first page.
    mutating func write(_ node: BoltNode) -> UInt64 {
        let id = count
        count += UInt64(node.pages)
        if !isMeasured { node.write(as: id, into: &output) }
        return id
    }
}
