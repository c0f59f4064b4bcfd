import FHIRCore
import RecordModel

extension RecordQuery {
    /// The most selective clause first: it drives the search.
    package init(_ clauses: [SearchClause], limit: Int, after: QueryPosition? = nil) {
        let ordered = clauses.enumerated().sorted {
            ($0.element.selectivity, $0.offset) < ($1.element.selectivity, $1.offset)
        }
        self.init(
            clauses: ordered.map { clause in
                Clause(anyOf: clause.element.alternatives.map(TermMatch.init))
            }, limit: limit, after: after)
    }
}

extension TermMatch {
    init(_ match: SearchTermMatch) {
        let values: Values =
            switch match.values {
            case .exact(let value): .exact(value)
            case .prefix(let prefix): .prefix(prefix)
            case .range(let from, let to): .range(from: from, to: to)
            }
        self.init(name: match.name, values: values)
    }
}
