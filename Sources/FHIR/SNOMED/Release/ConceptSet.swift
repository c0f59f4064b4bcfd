/// A concept's dense number in one edition. It means nothing in another edition.
///
/// A concept has a greater number than all its descendants.
package struct Concept: Hashable, Comparable, Sendable {
    package let number: Int

    package init(number: Int) { self.number = number }

    package static func < (left: Concept, right: Concept) -> Bool { left.number < right.number }
}

/// A set of one edition's concepts, with a bit for each. It iterates in the order of their numbers.
package struct ConceptSet: Sendable, Sequence, Equatable {
    /// The bits beyond the last word are clear.
    var words: [UInt64] = []

    package init() {}

    package init(_ concepts: some Sequence<Concept>) {
        for concept in concepts { insert(concept) }
    }

    init(words: [UInt64]) { self.words = words }

    package var count: Int { words.reduce(0) { $0 &+ $1.nonzeroBitCount } }
    package var isEmpty: Bool { words.allSatisfy { $0 == 0 } }

    package func contains(_ concept: Concept) -> Bool {
        let word: Int = concept.number >> 6
        return word < words.count && words[word] & (1 &<< UInt64(concept.number & 63)) != 0
    }

    package mutating func insert(_ concept: Concept) {
        grow(to: concept.number >> 6 + 1)
        words[concept.number >> 6] |= 1 &<< UInt64(concept.number & 63)
    }

    package mutating func remove(_ concept: Concept) {
        if contains(concept) { words[concept.number >> 6] ^= 1 &<< UInt64(concept.number & 63) }
    }

    mutating func insert(numbers: Range<Int>) {
        guard let last = numbers.last else { return }
        grow(to: last >> 6 + 1)
        for word in numbers.lowerBound >> 6...last >> 6 {
            let low: Int = Swift.max(numbers.lowerBound - word * 64, 0)
            let high: Int = Swift.min(last - word * 64, 63)
            words[word] |= (UInt64.max &<< UInt64(low)) & (UInt64.max &>> UInt64(63 - high))
        }
    }

    package mutating func formUnion(_ other: ConceptSet) {
        grow(to: other.words.count)
        combine(other, |)
    }

    package mutating func formIntersection(_ other: ConceptSet) {
        words.removeLast(Swift.max(0, words.count - other.words.count))
        combine(other, &)
    }

    package mutating func subtract(_ other: ConceptSet) { combine(other) { $0 & ~$1 } }

    package consuming func union(_ other: ConceptSet) -> ConceptSet {
        formUnion(other)
        return self
    }

    package consuming func intersection(_ other: ConceptSet) -> ConceptSet {
        formIntersection(other)
        return self
    }

    package consuming func subtracting(_ other: ConceptSet) -> ConceptSet {
        subtract(other)
        return self
    }

    package static func == (left: ConceptSet, right: ConceptSet) -> Bool {
        left.subtracting(right).isEmpty && right.subtracting(left).isEmpty
    }

    package struct Iterator: IteratorProtocol {
        let words: [UInt64]
        var index: Int = -1
        var rest: UInt64 = 0

        package mutating func next() -> Concept? {
            while rest == 0 {
                guard index + 1 < words.count else { return nil }
                index += 1
                rest = words[index]
            }
            defer { rest &= rest - 1 }
            return Concept(number: index * 64 + rest.trailingZeroBitCount)
        }
    }

    package func makeIterator() -> Iterator { Iterator(words: words) }

    @inline(__always) private mutating func grow(to count: Int) {
        if count > words.count { words += repeatElement(0, count: count - words.count) }
    }

    @inline(__always)
    private mutating func combine(_ other: ConceptSet, _ operation: (UInt64, UInt64) -> UInt64) {
        words.withUnsafeMutableBufferPointer { words in
            for index in 0..<Swift.min(words.count, other.words.count) {
                words[index] = operation(words[index], other.words[index])
            }
        }
    }
}
