import FHIRCore
import FHIRSchema
import Primitives
import RecordModel

/// Turns a `_filter` into criteria.
extension SearchView {
    private static let systems = [
        "loinc": "http://loinc.org", "snomed": "http://snomed.info/sct",
        "rxnorm": "http://www.nlm.nih.gov/research/umls/rxnorm", "ucum": QuantityUnit.ucumSystem,
    ]

    func criterion(for filter: FilterExpression, of type: String) throws -> Criterion {
        switch filter {
        case .not(let inner): return try alternative(inner, of: type).negated
        case .and(let parts): return .all(of: try parts.map { try criterion(for: $0, of: type) })
        case .or(let parts): return .any(of: try parts.map { try alternative($0, of: type) })
        case .comparison(let path, let comparing, let value):
            guard var found = try criterion(path, value, of: type, comparing: comparing) else {
                throw SearchError.invalid("_filter", "\(type) has no parameter '\(path)'")
            }
            let matches = found.matches
            found.matches = { [self] subject in
                try charge(SearchLimits.entryWork)
                return try matches(subject)
            }
            return found
        }
    }

    /// The audit log must not intersect the patients of its chains with those of the other chains.
    private func alternative(_ filter: FilterExpression, of type: String) throws -> Criterion {
        var asked = chainedPatients
        chainedPatients = [:]
        defer {
            for ids in chainedPatients.values { asked["_filter \(asked.count)"] = ids }
            chainedPatients = asked
        }
        return try criterion(for: filter, of: type)
    }

    /// The last link of a comparison's path.
    func comparison(
        _ code: String, _ comparing: FilterExpression.Operator, _ value: String, of type: String
    ) throws -> Criterion? {
        if comparing == .pr {
            guard let isPresent = Bool(value) else {
                throw SearchError.invalid("_filter", "pr takes true or false")
            }
            return try criterion(code + ":missing", "\(!isPresent)", of: type)
        }
        let unsupported = SearchError(
            .unsupported, "_filter: operator '\(comparing.rawValue)' is not supported for '\(code)'"
        )
        guard let parameter = try parameter(code, of: type) else {
            switch (code, comparing) {
            case ("_id", .eq), ("_id", .ne):
                return try general(code, comparing == .ne ? "not" : nil, [value], of: type)
            case ("_lastUpdated", _) where Prefix(rawValue: comparing.rawValue) != nil:
                return try general(code, nil, [comparing.rawValue + value], of: type)
            default: throw unsupported
            }
        }
        guard let test = try valueTest(parameter, comparing, value) else { throw unsupported }
        let positive = criterion(parameter, test).on(parameter)
        return comparing == .ni ? positive.negated : positive
    }

    private func valueTest(
        _ parameter: Parameter, _ comparing: FilterExpression.Operator, _ text: String
    ) throws -> ValueTest? {
        var parts = SearchValue.split(text, at: "|")
        if parts.count > 1, let system = Self.systems[parts[parts.count - 2]] {
            parts[parts.count - 2] = system
        }
        let value = parts.joined(separator: "|")
        switch (parameter.kind, comparing) {
        case (.string, _) where !parameter.isPhonetic:
            return Self.stringTest(
                parameter.id, comparing, try parser(parameter).nonEmpty(StringFolding.fold(text)))
        case (.string, .eq), (.token, .eq), (.uri, .eq), (.reference, .eq), (.reference, .re):
            return try test(parameter, nil, value)
        case (.token, .ne):
            let equal = try test(parameter, nil, value)
            let proving = (equal.filters ?? []).filter(\.isExact)
            let others = TermFilter(
                range: .prefix(Term.make(parameter.id, .token)),
                accepts: { term in !proving.contains { $0.matches(term) } })
            return ValueTest(
                matches: { if case .token = $0 { !equal.matches($0) } else { false } },
                filters: [others])
        case (.token, .ss), (.uri, .sw): return try test(parameter, "below", value)
        case (.token, .sb): return try test(parameter, "above", value)
        case (.token, .in), (.token, .ni): return try test(parameter, "in", text)
        case (.date, .po):
            // `ap` without a margin is any overlap.
            var overlap = try parser(parameter).date("eq" + value)
            overlap.prefix = .ap
            return overlap.test(parameter.id)
        case (.date, _), (.number, _), (.quantity, _):
            return try Prefix(rawValue: comparing.rawValue).map {
                try test(parameter, nil, $0.rawValue + value)
            }
        default: return nil
        }
    }

    private static func stringTest(
        _ id: Bytes, _ comparing: FilterExpression.Operator, _ needle: Bytes
    ) -> ValueTest? {
        let needle = NamePunctuation.plain(needle)
        let compare: (Bytes) -> Bool
        switch comparing {
        case .eq: compare = { $0 == needle }
        case .ne: compare = { $0 != needle }
        case .co: compare = { $0[...].contains(run: needle) }
        case .sw: compare = { $0.starts(with: needle) }
        case .ew: compare = { $0.suffix(needle.count).elementsEqual(needle) }
        default: return nil
        }
        let passes = { (folded: ArraySlice<UInt8>) in compare(NamePunctuation.plain(Bytes(folded)))
        }
        var filter = TermFilter.scan(id, .string, passes)
        if comparing == .eq || comparing == .sw {
            // Terms keep their own forms of apostrophes and dashes.
            let start: ArraySlice<UInt8> = needle.prefix { !"'-".utf8.contains($0) }
            let term = Term.make(id, .string, start)
            if start.count < needle.count {
                filter.range = TermFilter.prefix(term).range
            } else {
                filter = comparing == .eq ? .exact(term) : .prefix(term)
            }
        }
        return ValueTest(
            matches: { $0.string.map { passes(StringFolding.fold($0)[...]) } ?? false },
            filters: [filter])
    }
}
