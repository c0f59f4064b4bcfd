/// The active is-a relationships and their transitive closure.
///
/// Concepts are numbered in the order in which a depth-first walk leaves them, so a concept and its
/// descendants are a few runs of numbers (Agrawal, Borgida and Jagadish, SIGMOD 1989).
struct Hierarchy: Sendable {
    let parents: Lists
    let children: Lists
    /// For each concept, the ascending numbers at which its runs alternately start and end.
    let runs: Lists

    init(from reader: inout ColumnReader, concepts: Int) throws(ReleaseError) {
        parents = try reader.lists(count: concepts, below: concepts)
        children = try reader.lists(count: concepts, below: concepts)
        runs = try reader.lists(count: concepts, below: concepts + 1)
        var isOrdered: Bool = true
        for number in 0..<concepts {
            for at in parents.starts.span(number) where parents.values[at] <= number {
                isOrdered = false
            }
            for at in children.starts.span(number) where children.values[at] >= number {
                isOrdered = false
            }
            let bounds: Range<Int> = runs.starts.span(number)
            for at in bounds.dropFirst() where runs.values[at] <= runs.values[at - 1] {
                isOrdered = false
            }
            if bounds.count % 2 == 1 { isOrdered = false }
        }
        try reader.require(isOrdered, "the hierarchy is out of order")
    }
}

extension Edition {
    package func parents(of concept: Concept) -> [Concept] {
        hierarchy.parents[concept.number].map(Concept.init)
    }

    package func children(of concept: Concept) -> [Concept] {
        hierarchy.children[concept.number].map(Concept.init)
    }

    /// Whether `concept` is `ancestor` or one of its descendants. This is one binary search.
    package func subsumes(_ ancestor: Concept, _ concept: Concept) -> Bool {
        let bounds: Range<Int> = hierarchy.runs.starts.span(ancestor.number)
        let next: Int = bounds.partition { hierarchy.runs.values[$0] > concept.number }
        return (next - bounds.lowerBound) % 2 == 1
    }

    package func descendants(of concept: Concept, includingSelf: Bool) -> ConceptSet {
        descendants(of: CollectionOfOne(concept), includingSelf: includingSelf)
    }

    /// Returns the union of the concepts' descendants.
    package func descendants(of concepts: some Sequence<Concept>, includingSelf: Bool) -> ConceptSet
    {
        var found = ConceptSet()
        let bounds: Column = hierarchy.runs.values
        // Ancestors come first, so that the concepts below them can be skipped.
        for concept in concepts.sorted().reversed() where !found.contains(concept) {
            let span: Range<Int> = hierarchy.runs.starts.span(concept.number)
            for at in stride(from: span.lowerBound, to: span.upperBound, by: 2) {
                found.insert(numbers: bounds[at]..<bounds[at + 1])
            }
            if !includingSelf { found.remove(concept) }
        }
        return found
    }

    package func ancestors(of concept: Concept, includingSelf: Bool) -> ConceptSet {
        ancestors(of: CollectionOfOne(concept), includingSelf: includingSelf)
    }

    /// Returns the union of the concepts' ancestors.
    package func ancestors(of concepts: some Sequence<Concept>, includingSelf: Bool) -> ConceptSet {
        var pending: [Concept] = Array(concepts)
        var found: ConceptSet = includingSelf ? ConceptSet(pending) : ConceptSet()
        while let concept = pending.popLast() {
            for at in hierarchy.parents.starts.span(concept.number) {
                let parent = Concept(number: hierarchy.parents.values[at])
                if found.contains(parent) { continue }
                found.insert(parent)
                pending.append(parent)
            }
        }
        return found
    }
}
