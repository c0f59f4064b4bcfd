import Primitives
import RecordModel

/// The terms of a resource that has too many for the index, with those of its largest parameters cut to prefixes.
///
/// Invariant: `mayHave` is true for every range that contains a term which was added.
struct TermOutline: Sendable {
    /// The memory of one parameter's terms. Beyond it, they are cut shorter.
    private static let bytesMax: Int = 256 << 10
    private static let overheadBytes: Int = 48

    struct Builder {
        private struct Group {
            var length: Int = .max
            var terms: Set<Bytes> = []
            var bytes: Int = 0

            mutating func add(_ term: Bytes) {
                let cut = Bytes(term.prefix(length))
                if terms.insert(cut).inserted { bytes += cut.count + TermOutline.overheadBytes }
            }
        }

        private var groups: [Bytes: Group] = [:]

        mutating func add(_ term: Bytes) {
            let head: Bytes = TermOutline.head(of: term)
            groups[head, default: Group()].add(term)
            while let full = groups[head], full.bytes > TermOutline.bytesMax {
                let longest: Int = full.terms.reduce(0) { max($0, $1.count) }
                var shorter = Group(length: longest - 1 - (longest - head.count) / 8)
                for term in full.terms { shorter.add(term) }
                groups[head] = shorter
            }
        }

        var outline: TermOutline {
            TermOutline(
                terms: groups.values.flatMap(\.terms).sorted { $0.lexicographicallyPrecedes($1) },
                lengths: groups.mapValues(\.length))
        }
    }

    private let terms: [Bytes]
    /// By `head`: the length at which the terms are cut.
    private let lengths: [Bytes: Int]

    /// The bytes that name a term's parameter and tag.
    private static func head(of term: Bytes) -> Bytes {
        let isCustom: Bool = term.dropFirst().first == Term.customOrdinal
        return Bytes(term.prefix(term.first == Term.anyReference ? 1 : isCustom ? 11 : 3))
    }

    func mayHave(_ range: TermRange) -> Bool {
        // Cutting keeps the order, so a term of the range has become one from the cut lower bound on.
        let lower = Bytes(range.lower.prefix(lengths[Self.head(of: range.lower)] ?? .max))
        var (low, high): (Int, Int) = (0, terms.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if terms[middle].lexicographicallyPrecedes(lower) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low < terms.count && terms[low].lexicographicallyPrecedes(range.upper)
    }
}
