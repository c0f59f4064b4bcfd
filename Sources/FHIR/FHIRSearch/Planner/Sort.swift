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
    /// For `$lastn`, which reads its matches by key.
    var closesOpenPeriods = false

    init(_ text: Substring) {
        descending = text.hasPrefix("-")
        code = String(text.dropFirst(descending ? 1 : 0))
    }

    func firstValue(of values: [ElementValue]) -> Bytes? {
        let encoded: [Bytes] = values.compactMap { value in
            if closesOpenPeriods, case .date(let span) = value { return Term.bytes(span.lastKnown) }
            return value.sortValue(descending: descending)
        }
        return encoded.min(by: precedes).map { Bytes($0.prefix(Term.bytesMax)) }
    }

    func precedes(_ a: Bytes, _ b: Bytes) -> Bool {
        descending ? b.lexicographicallyPrecedes(a) : a.lexicographicallyPrecedes(b)
    }
}

/// Keeps the matches that sort first.
///
/// Of several values, the first in the sort's direction counts. Resources without one come last, and ties are in
/// the order of writing.
final class Ranking {
    struct Item {
        var hit: Hit
        var values: [Bytes?]
    }

    private let view: SearchView
    let keys: [SortKey]
    let limit: Int
    /// By type, the filters on the first key, if that is a date that does not repeat. Only the index range that passes
    /// them needs to be walked. With several dates, a resource can match by one and sort by another.
    private(set) var dateFilters: [String: [[TermFilter]]] = [:]
    /// The last match of the previous page.
    private(set) var anchor: Item?
    private var items: [Item] = []
    private var added: Set<VersionPosition> = []
    /// The added matches whose first sort value is redacted, although the index may have it.
    private(set) var redacted: Set<VersionPosition> = []

    init(
        _ view: SearchView, of criteria: [(type: String, criteria: [Criterion])],
        by keys: [SortKey], after last: Hit?, limit: Int
    ) throws {
        self.view = view
        self.keys = keys
        self.limit = limit
        for (type, own) in criteria {
            guard let parameter = try view.parameter(keys[0].code, of: type),
                parameter.kind == .date,
                parameter.hasOneElement, view.hasLocalDateTerms
            else { continue }
            dateFilters[type] = own.compactMap(\.filters).filter { filters in
                !filters.isEmpty && filters.allSatisfy { $0.range.lower.starts(with: parameter.id) }
            }
        }
        if let last { anchor = try item(last) }
    }

    func contains(_ position: VersionPosition) -> Bool { added.contains(position) }

    /// - Returns: false if it was added before, or belongs to an earlier page.
    @discardableResult func add(_ hit: Hit) throws -> Bool {
        guard !contains(hit.position) else { return false }
        let item = try item(hit)
        if let anchor, !precedes(anchor, item) { return false }
        added.insert(hit.position)
        if hit.isRedacted, item.values[0] == nil { redacted.insert(hit.position) }
        items.append(item)
        if items.count > 2 * limit { items = leading }
        return true
    }

    var hits: [Hit] { leading.map(\.hit) }

    /// Bytes whose order is that of the sort keys.
    func order(of resource: Resource) throws -> Bytes {
        var hit = Hit(resource, in: view)
        hit.loaded = resource
        return zip(try item(hit).values, keys).flatMap { (value: Bytes?, key: SortKey) -> Bytes in
            guard let value else { return [2] }
            let escaped: Bytes =
                value.flatMap { (byte: UInt8) -> Bytes in byte == 0 ? [0, 0xFF] : [byte] } + [0, 0]
            return [1] + (key.descending ? escaped.map { ~$0 } : escaped)
        }
    }

    private var leading: [Item] { Array(items.sorted(by: precedes).prefix(limit)) }

    private func item(_ hit: Hit) throws -> Item {
        var loaded = hit
        let values = try keys.indices.map {
            try view.sortValue(&loaded, keys[$0], passing: $0 == 0 ? dateFilters : [:])
        }
        return Item(hit: hit.withoutEntry, values: values)
    }

    private func precedes(_ a: Item, _ b: Item) -> Bool {
        for (number, key) in keys.enumerated() where a.values[number] != b.values[number] {
            guard let first = a.values[number], let second = b.values[number] else {
                return b.values[number] == nil
            }
            return key.precedes(first, second)
        }
        return a.hit.position < b.hit.position
    }
}

extension SearchView {
    /// - Parameter dateFilters: a resource that was never validated may repeat the date. It sorts by one that passes them,
    ///   which is where the walk finds it.
    fileprivate func sortValue(
        _ hit: inout Hit, _ key: SortKey, passing dateFilters: [String: [[TermFilter]]]
    ) throws -> Bytes? {
        guard let name = ResourceKey(hit.key) else { return nil }
        if key.code == "_id" { return Bytes(name.id.utf8) }
        if key.code == "_lastUpdated" {
            guard !traits.hasOrderedRevisions else {
                return Term.bytes(hit.position.revision.rawValue)
            }
            return Term.bytes(
                try hit.entry?.microseconds ?? hit.resource(in: self).record.timestamp.microseconds)
        }
        if let chain = try sortChain(key.code, of: name.type) {
            return try chain.sortValues(of: hit.resource(in: self), by: key, self).min(
                by: key.precedes)
        }
        guard let parameter = try parameter(key.code, of: name.type) else { return nil }
        let (tags, required) = (parameter.sortedTags, dateFilters[name.type] ?? [])
        func firstValue(of terms: [Bytes]) -> Bytes? {
            let passing = terms.filter { TermFilter.each(of: required, passes: $0) }
            return passing.map { parameter.sortValue(ofTerm: $0, descending: key.descending) }.min(
                by: key.precedes)
        }
        if sortsByTerms(parameter), !hit.isRedacted, let entry = hit.entry {
            let terms = entry.terms(in: .prefix(parameter.id)).filter { term in
                let own = parameter.tag(of: term)
                return tags.contains { $0.tag == own }
            }
            if terms.allSatisfy({ $0.count < Term.bytesMax }) { return firstValue(of: terms) }
        }
        if let value = numberInEntry(of: hit, parameter) { return value }
        let resource = try hit.resource(in: self)
        hit.loaded = resource
        if !required.isEmpty {
            var terms: [Bytes] = []
            for value in parameter.values(in: resource.node, zone: zone) {
                Term.add(value, id: parameter.id, withWords: false, to: &terms)
            }
            return firstValue(of: terms)
        }
        return key.firstValue(of: parameter.values(in: resource.node, zone: zone))
    }

    /// The sort value of a resource whose entry shows that it has at most one number, and no range; nil otherwise.
    private func numberInEntry(of hit: Hit, _ parameter: Parameter) -> Bytes?? {
        guard parameter.kind != .date, parameter.marksRepeats,
            isIndexed(parameter), screen?.mayAlter(parameter) != true, !hit.isRedacted,
            let terms = hit.entry?.terms(in: .prefix(parameter.id))
        else { return nil }
        func tag(_ term: Bytes) -> Term.Tag? { parameter.tag(of: term) }
        guard terms.allSatisfy({ tag($0) == .number || tag($0) == .canonicalNumber }) else {
            return nil
        }
        let term = terms.first { tag($0) == .canonicalNumber } ?? terms.first
        return .some(term.map { Bytes($0.suffix(8)) })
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
