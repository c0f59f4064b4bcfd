import Primitives
import RecordModel

/// Terms that join each `family` term of a Patient to each `given` term (docs/formats/derived-index.md, "Name pairs").
///
/// Neither name is selective in a large population, but the two together are. Pairs are computed from terms, and their
/// filters from filters, so they hold no rules of their own about how names match.
enum NamePairs {
    /// The bytes of the given name that come before the family name. A search needs at least these.
    private static let leadBytes = 3
    private static let nameBytesMax = 16
    /// A Patient with more pairs has the bare ID as its term, and a search with more does not use them.
    private static let pairsMax = 64

    private static let id = TraceTerms.namePairID
    private static let family = Parameter.standard("family", of: "Patient")!.id
    private static let given = Parameter.standard("given", of: "Patient")!.id

    static func terms(joining terms: [Bytes]) -> [Bytes] {
        let families = names(in: terms, of: family, bytesMin: 0)
        let givens = names(in: terms, of: given, bytesMin: leadBytes)
        guard families.count * givens.count <= pairsMax else { return [id] }
        var pairs: [Bytes] = []
        pairs.reserveCapacity(families.count * givens.count)
        for given in givens {
            for family in families {
                var pair = start(family, given)
                pair.append(0)
                pair += given[leadBytes...]
                pair.append(UInt8(given.count - leadBytes))
                pairs.append(pair)
            }
        }
        return pairs
    }

    /// Distinct names. It stops at one more than `pairsMax`, which is too many for any pairs.
    private static func names(in terms: [Bytes], of parameter: Bytes, bytesMin: Int) -> [Bytes] {
        var names: [Bytes] = []
        for at in terms.indices where names.count <= pairsMax {
            guard let name = name(in: terms[at], of: parameter), name.count >= bytesMin,
                !names.contains(name)
            else { continue }
            names.append(name)
        }
        return names
    }

    /// The lists with one on `family` and one on `given` replaced by a list of inexact filters; nil if there are no such two.
    static func joining(_ lists: [[TermFilter]]) -> [[TermFilter]]? {
        guard lists.count > 1, let families = prefixes(in: lists, of: family, bytesMin: 1),
            let givens = prefixes(in: lists, of: given, bytesMin: leadBytes),
            families.names.count * givens.names.count <= pairsMax
        else { return nil }
        var joined = [TermFilter.exact(id, isExact: false)]
        for given in givens.names {
            let rest = given.dropFirst(leadBytes)
            func accepts(_ term: Bytes) -> Bool {
                term.dropLast().suffix(Int(term.last ?? 0)).starts(with: rest)
            }
            joined += families.names.map {
                TermFilter(range: .prefix(start($0, given)), accepts: accepts)
            }
        }
        return [joined]
            + lists.indices.filter { $0 != families.list && $0 != givens.list }.map { lists[$0] }
    }

    /// The first list that only passes names with certain prefixes.
    private static func prefixes(in lists: [[TermFilter]], of parameter: Bytes, bytesMin: Int) -> (
        list: Int, names: [Bytes]
    )? {
        for (number, filters) in lists.enumerated() {
            let names = filters.map(\.range).compactMap { range -> Bytes? in
                guard let name = name(in: range.lower, of: parameter), name.count >= bytesMin,
                    range == .prefix(range.lower) || range == .exact(range.lower)
                else { return nil }
                return name
            }
            if !names.isEmpty, names.count == filters.count {
                return (number, Set(names).sorted { $0.lexicographicallyPrecedes($1) })
            }
        }
        return nil
    }

    /// The value of a string or word term.
    private static func name(in term: Bytes, of parameter: Bytes) -> Bytes? {
        term.starts(with: parameter)
            ? Bytes(term.dropFirst(parameter.count + 1).prefix(nameBytesMax)) : nil
    }

    private static func start(_ family: Bytes, _ given: Bytes) -> Bytes {
        var start = Bytes()
        start.reserveCapacity(id.count + family.count + given.count + 2)
        start += id
        start += given.prefix(leadBytes)
        start += family
        return start
    }
}
