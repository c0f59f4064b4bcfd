import FHIRCore
import FHIRPath
import FHIRSchema
import Primitives
import RecordModel
import RecordStore

/// One key of `_sort` (R4 "Search", "Sorting").
struct SortKey {
    var code: String
    var descending: Bool

    init(_ text: Substring) {
        descending = text.hasPrefix("-")
        code = String(text.dropFirst(descending ? 1 : 0))
    }
}

extension SearchView {
    /// Of several values, the first in the sort's direction counts. Resources without one come last, and ties are in
    /// the order of writing.
    func sorted(_ hits: [Hit], by keys: [SortKey]) throws -> [Hit] {
        let values = try hits.map { hit in
            var hit = hit
            return try keys.map { try sortValue(&hit, $0) }
        }
        return hits.indices.sorted { a, b in
            for (number, key) in keys.enumerated() where values[a][number] != values[b][number] {
                guard let first = values[a][number], let second = values[b][number] else {
                    return values[b][number] == nil
                }
                return first.lexicographicallyPrecedes(second) != key.descending
            }
            return hits[a].position < hits[b].position
        }.map { hits[$0] }
    }

    private func sortValue(_ hit: inout Hit, _ key: SortKey) throws -> Bytes? {
        guard let name = ResourceKey(hit.key) else { return nil }
        if key.code == "_id" { return Bytes(name.id.utf8) }
        if key.code == "_lastUpdated" { return Term.bytes(hit.position.revision.rawValue) }
        guard let parameter = try parameter(key.code, of: name.type) else { return nil }
        let values: [ElementValue]
        if parameter.kind == .date, isIndexed(parameter), let entry = hit.entry {
            values = entry.terms.filter { $0.starts(with: parameter.id) }.map {
                .date(Term.timeSpan(of: $0))
            }
        } else {
            let resource = try hit.resource(in: self)
            hit.loaded = resource
            values = parameter.values(in: resource.node)
        }
        let encoded = values.compactMap {
            $0.sortValue(descending: key.descending)?.prefix(Term.bytesMax)
        }
        let chosen =
            key.descending
            ? encoded.max { $0.lexicographicallyPrecedes($1) }
            : encoded.min { $0.lexicographicallyPrecedes($1) }
        return chosen.map(Bytes.init)
    }
}

extension ElementValue {
    fileprivate func sortValue(descending: Bool) -> Bytes? {
        func number(_ span: NumberSpan, _ convert: (ExactDecimal) -> ExactDecimal?) -> Bytes {
            let end = (descending ? span.high : span.low).flatMap(convert)?.approximation
            return Term.bytes(end ?? (descending ? Double.infinity : -.infinity))
        }
        return switch self {
        case .string(let text), .name(let text): StringFolding.fold(text)
        case .token(let system, let code): Bytes("\(code)\0\(system)".utf8)
        case .reference(let target): target.key
        case .url(let url, _): Bytes(url.utf8)
        case .date(let span): Term.bytes(descending ? span.upper : span.lower)
        case .number(let span): number(span) { $0 }
        case .quantity(let span, let unit): number(span) { unit.ucum?.canonicalValue($0) ?? $0 }
        case .text, .typedIdentifier, .nhsNumber, .identifier, .embedded, .position, .composite: nil
        }
    }
}
