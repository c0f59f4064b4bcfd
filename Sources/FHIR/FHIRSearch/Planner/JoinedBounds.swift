import FHIRSchema
import Primitives
import RecordModel

/// Joins two bounds on one date or number, such as `date=ge2024-03&date=lt2024-04`, into one range of terms.
///
/// Each bound alone matches about half of the resources. They can be joined only where one value must meet both, so the
/// parameter's element must not repeat. An invalid resource in which it does has the term `Term.Tag.repeated`.
enum JoinedBounds {
    /// The lists with the first such two replaced by a list of inexact filters; nil if there are none.
    static func joining(_ lists: [[TermFilter]], of type: String) -> [[TermFilter]]? {
        for second in lists.indices.dropFirst() {
            for first in 0..<second {
                guard let joined = join(lists[first], lists[second], of: type) else { continue }
                var rest = lists
                rest.remove(at: second)
                rest[first] = joined
                return rest
            }
        }
        return nil
    }

    private static func join(_ a: [TermFilter], _ b: [TermFilter], of type: String)
        -> [TermFilter]?
    {
        guard a.count == b.count, let id = a.first?.range.lower.prefix(2),
            b[0].range.lower.starts(with: id),
            let parameter = Parameter.standard(of: type).first(where: { $0.id[...] == id }),
            parameter.marksRepeats,
            // One search value has a filter for each of these tags.
            a.count == parameter.tags.count,
            Set(a.map { $0.range.lower.prefix(3) }).count == a.count,
            zip(a, b).allSatisfy({ areAlike($0, $1, id) }),
            !(a + b).contains(where: { $0.range.lower[2] == Term.Tag.repeated.rawValue })
        else { return nil }
        let joined: [TermFilter] = zip(a, b).compactMap { one, other in
            let (x, y) = (one.range, other.range)
            let range = TermRange(
                lower: x.lower.lexicographicallyPrecedes(y.lower) ? y.lower : x.lower,
                upper: x.upper.lexicographicallyPrecedes(y.upper) ? x.upper : y.upper)
            guard range.lower.lexicographicallyPrecedes(range.upper) else { return nil }
            return TermFilter(
                range: range, accepts: { one.accepts?($0) != false && other.accepts?($0) != false })
        }
        return joined + [.exact(Term.make(parameter.id, .repeated), isExact: false)]
    }

    /// Whether both test the same term of a value. A quantity has one in its own unit, and one in base units.
    private static func areAlike(_ a: TermFilter, _ b: TermFilter, _ id: ArraySlice<UInt8>) -> Bool
    {
        let (x, y) = (a.range.lower, b.range.lower)
        return x.count > id.count && x.starts(with: id)
            && x.prefix(id.count + 1) == y.prefix(id.count + 1)
            && x.dropLast(8) == y.dropLast(8)
    }
}
