import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// One condition of a search on one type. `matches` defines it; the other fields only say where to look.
package struct Criterion {
    var matches: (Subject) throws -> Bool
    /// An indexed resource that matches has a term in one of these.
    var filters: [TermFilter]? { didSet { table = nil } }
    /// A resource that matches has one of these keys.
    var keys: Set<Bytes>?
    /// Decides by a version's timestamp alone.
    var time: ((UInt64) -> Bool)?
    /// A version that matches has a position in this range.
    var positions: Range<VersionPosition>?
    /// Computes the same criterion with the fields above. That needs reads, which a test of one resource can skip.
    var locate: (() throws -> Criterion)?
    /// A resource that matches has one of these `RoutingNames`, although the filters do not show it.
    var names: Set<String>?
    var isPartitionBound = false
    /// Set if the criterion only tests this parameter's values.
    var parameter: Parameter?
    /// Beside `filters`: an indexed resource that matches also has a term in each of these lists.
    var implied: [[TermFilter]] = []
    /// For a negation, the `parameter` and `filters` of the criterion that it negates.
    var opposite: (parameter: Parameter, filters: [TermFilter])?
    /// The stored text of a resource that matches has it.
    var hint: TextHint?
    /// Set if the criterion, or the one that it negates, only tests this parameter against these sets of codes.
    var judgedParameter: Parameter?
    var judges: [CodeJudge] = []
    /// Of `filters`, once a search is about to test entries with them.
    var table: FilterTable?

    /// For `SearchView.unindexed`.
    var clauses: [[TermRange]] { ((filters.map { [$0] } ?? []) + implied).map { $0.map(\.range) } }

    func located() throws -> Criterion { try locate?() ?? self }

    /// Joins criteria, and again once they are located.
    static func joining(_ criteria: [Criterion], by join: @escaping ([Criterion]) -> Criterion)
        -> Criterion
    {
        var joined = join(criteria)
        if criteria.contains(where: { $0.locate != nil }) {
            joined.locate = { join(try criteria.map { try $0.located() }) }
        }
        return joined
    }

    /// Whether a resource matches, as far as its index entry tells; nil if it has to be read.
    func matches(_ entry: DerivedEntry) -> Bool? {
        if let time { return time(entry.microseconds) }
        if let opposite { return opposite.filters.verdict(on: entry).map { !$0 } }
        if implied.contains(where: { $0.verdict(on: entry) == false }) { return false }
        if let table { return table.verdict(on: entry.terms(in: table.hull)) }
        return filters?.verdict(on: entry)
    }

    static func any(of criteria: [Criterion]) -> Criterion {
        Criterion(
            matches: { subject in try criteria.contains { try $0.matches(subject) } },
            filters: criteria.contains { $0.filters == nil }
                ? nil : criteria.flatMap { $0.filters ?? [] },
            keys: criteria.isEmpty || criteria.contains { $0.keys == nil }
                ? nil : Set(criteria.flatMap { $0.keys ?? [] }))
    }

    static func all(of criteria: [Criterion]) -> Criterion {
        if criteria.count == 1 { return criteria[0] }
        return Criterion(
            matches: { subject in try criteria.allSatisfy { try $0.matches(subject) } },
            // The terms of one criterion do not prove the others.
            filters: criteria.compactMap(\.filters).first?.map {
                TermFilter(range: $0.range, accepts: $0.accepts)
            }, keys: criteria.compactMap(\.keys).first)
    }

    package static func keys(_ keys: Set<Bytes>) -> Criterion {
        Criterion(matches: { $0.key.map(keys.contains) ?? false }, keys: keys)
    }

    func on(_ parameter: Parameter) -> Criterion {
        var known = self
        known.parameter = parameter
        return known
    }

    var negated: Criterion {
        var negation = Criterion(matches: { [matches] in try !matches($0) })
        if let parameter, let filters { negation.opposite = (parameter, filters) }
        (negation.judgedParameter, negation.judges) = (judgedParameter, judges)
        return negation
    }
}

extension SearchView {
    func parser(_ parameter: Parameter) -> ValueParser {
        ValueParser(
            name: parameter.code, id: parameter.id, bases: localBases(base), now: now,
            targets: parameter.targets, isBoolean: parameter.isBoolean, names: nameMatching,
            zone: zone, hasLocalDateTerms: hasLocalDateTerms, queueSystem: serviceTerms.queueSystem)
    }

    func criterion(_ parameter: Parameter, _ test: ValueTest) -> Criterion {
        let filters: [TermFilter]? = isIndexed(parameter) ? test.filters : nil
        guard parameter.isOwnURL else {
            return Criterion(
                matches: { [zone] in
                    let isMatch: Bool = parameter.values(in: $0.node, zone: zone).contains(
                        where: test.matches)
                    try test.judges.requireNoFailure()
                    return isMatch
                }, filters: filters, judgedParameter: test.judges.isEmpty ? nil : parameter,
                judges: test.judges)
        }
        return Criterion(
            matches: {
                guard let url = $0.node.json["url"]?.string else { return false }
                return test.matches(.url(url, version: $0.node.json["version"]?.string))
            }, filters: filters)
    }

    /// For a standard token or uri parameter.
    func criterion(equal value: String, _ code: String, of type: String) throws -> Criterion {
        guard let parameter = Parameter.standard(code, of: type) else {
            throw SearchError.invalid(code, "\(type) lacks it")
        }
        let parser = parser(parameter)
        return criterion(
            parameter,
            parameter.kind == .uri
                ? parser.url(value, version: nil) : parser.token(system: nil, code: value))
    }

    /// Parses one parameter of a query.
    ///
    /// - Parameter comparing: the operator, for a comparison of `_filter`.
    /// - Returns: nil if the type has no such parameter.
    package func criterion(
        _ name: String, _ value: String, of type: String, depth: Int = 0,
        comparing: FilterExpression.Operator? = nil
    ) throws
        -> Criterion?
    {
        guard depth <= limits.depthMax else {
            throw SearchError(
                .tooCostly, "A chain or _has may have at most \(limits.depthMax) links")
        }
        if name.hasPrefix("_has:") {
            return try reverseChain(name, value, of: type, depth: depth, comparing: comparing)
        }
        let head = name.prefix { $0 != "." }
        let code = String(head.prefix { $0 != ":" })
        let modifier = code.count < head.count ? String(head.dropFirst(code.count + 1)) : nil
        let parameter = try parameter(code, of: type)
        guard parameter != nil || Parameter.general.contains(where: { $0.code == code }) else {
            return nil
        }
        if let parameter, !allowsUnindexed || depth > 0 || head.count < name.count {
            try requireIndex(of: parameter)
        }
        if let parameter, registry != nil, let screen {
            try patientRecords.requireRegistry(
                for: parameter, under: screen, rest: name.dropFirst(head.count))
        }
        if head.count < name.count {
            guard let parameter, parameter.kind == .reference else {
                throw SearchError.invalid(name, "only a reference parameter can be chained")
            }
            return try chain(
                parameter, modifier, String(name.dropFirst(head.count + 1)), value, depth: depth,
                comparing: comparing)
        }
        if let comparing {
            if let modifier { throw SearchError.unsupported(modifier, of: code) }
            return try comparison(code, comparing, value, of: type)
        }
        let values = SearchValue.split(value, at: ",")
        let valuesMax = code == "_id" ? limits.idsMax : limits.valuesMax
        guard values.count <= valuesMax else {
            throw SearchError(
                .tooCostly, "Search parameter '\(code)' has more than \(valuesMax) values")
        }
        guard !values.contains("") else { throw SearchError.invalid(code, "a value is empty") }
        if modifier == "missing" {
            guard value == "true" || value == "false" else {
                throw SearchError.invalid(name, "it takes true or false")
            }
            guard parameter != nil || code == "_id" || code == "_lastUpdated" else {
                throw SearchError.unsupported("missing", of: code)
            }
            let present = parameter.map(presence) ?? Criterion(matches: { _ in true })
            return value == "true" ? present.negated : present
        }
        guard let parameter else { return try general(code, modifier, values, of: type) }
        let isNegated = parameter.kind == .token && (modifier == "not" || modifier == "not-in")
        let positive = isNegated ? (modifier == "not" ? nil : "in") : modifier
        var criterion = criterion(
            parameter, .any(of: try values.map { try test(parameter, positive, $0) })
        ).on(parameter)
        if parameter.kind == .composite {
            criterion.implied = try componentFilters(of: parameter, values)
        }
        // The expression of a custom parameter may compute its texts.
        if modifier == "text", !parameter.isCustom {
            criterion.hint = TextHint(
                anyOf: values.map { TextHint(phrase: TextQuery.fold(SearchValue.unescape($0))) })
        }
        return isNegated ? criterion.negated : criterion
    }

    /// The parameter has a value.
    private func presence(of parameter: Parameter) -> Criterion {
        let filters: [TermFilter] = parameter.tags.map { .prefix(Term.make(parameter.id, $0)) }
        return criterion(parameter, ValueTest(matches: { _ in true }, filters: filters)).on(
            parameter)
    }

    func test(_ parameter: Parameter, _ modifier: String?, _ value: String) throws
        -> ValueTest
    {
        let parser = parser(parameter)
        switch (parameter.kind, modifier) {
        case (.token, "in"): return try codeTest(.valueSet(SearchValue.unescape(value)), parser)
        case (.token, "below"), (.token, "above"):
            return try subsumption(parameter, value, isBelow: modifier == "below")
        case (.uri, nil) where parameter.isOwnURL:
            var test = try parser.parse(value, as: .uri, nil)
            // The term has no version.
            let parts = parser.parts(value)
            if parts.count == 2 {
                test.filters? += parser.url(parts[0], version: nil).inexact.filters ?? []
            }
            return test
        case (.reference, "below"), (.reference, "above"):
            return try hierarchy(parameter, value, isBelow: modifier == "below")
        case (.reference, nil), (.reference, "Patient"):
            return .any(
                of: try [parser.parse(value, as: .reference, modifier)]
                    + otherForms(of: SearchValue.unescape(value), parser, of: parameter))
        case (.reference, "identifier") where parameter.followsMerges:
            let parts = parser.parts(value)
            let others =
                try parts.count == 2 && parts[0] == NHSNumber.system && NHSNumber.isValid(parts[1])
                ? patientRecords.otherNumbers(of: parts[1]) : []
            return .any(
                of: try [parser.parse(value, as: .reference, modifier)]
                    + others.sorted().map {
                        parser.token(system: NHSNumber.system, code: $0, ofReference: true)
                    })
        case (.string, _) where parameter.isPhonetic:
            if let modifier { throw SearchError.unsupported(modifier, of: parameter.code) }
            let codes = Soundex.codes(of: SearchValue.unescape(value))
            guard codes.count == 1 else {
                throw parser.invalid("give one word, and repeat the parameter for more")
            }
            return parser.token(system: "", code: codes[0])
        case (.composite, nil):
            let parts = SearchValue.split(value, at: "$")
            guard parts.count == parameter.components.count else {
                throw parser.invalid("it takes \(parameter.components.count) values joined by $")
            }
            let tests = try zip(parts, parameter.components).map {
                try parser.parse($0, as: $1.kind, nil)
            }
            return ValueTest(
                matches: {
                    guard case .composite(let values) = $0 else { return false }
                    return zip(values, tests).allSatisfy { $0.contains(where: $1.matches) }
                }, filters: tests[0].inexact.filters)
        default: return try parser.parse(value, as: parameter.kind, modifier)
        }
    }

    /// `:below` and `:above` of a token. Subtypes are defined by a code system, so one must be known.
    private func subsumption(_ parameter: Parameter, _ value: String, isBelow: Bool) throws
        -> ValueTest
    {
        let parser = parser(parameter)
        let parts = parser.parts(value)
        func related(_ system: String, _ code: String) throws -> ValueTest {
            try codeTest(
                isBelow ? .below(system: system, code: code) : .above(system: system, code: code),
                parser)
        }
        if parts.count == 2, !parts.contains("") { return try related(parts[0], parts[1]) }
        let missingSystem = parser.invalid(
            ":\(isBelow ? "below" : "above") takes system|code, because the code system defines "
                + "which codes are related")
        guard parts.count == 1 else { throw missingSystem }
        let (code, binding) = (parts[0], parameter.requiredBinding)
        let same = parser.token(system: nil, code: code)
        if let binding, binding.isEnumerated {
            // An abstract code is in no list.
            let own: [ValueSetDefinition.Include] = binding.includes.filter {
                $0.codes.contains(code)
            }
            let systems: [String] = (own.isEmpty ? binding.includes : own).map(\.system)
            return .any(of: [same] + (try systems.map { try related($0, code) }))
        }
        // The element behind a custom expression may be unknown; a slash then marks a MIME type.
        let isMIMEType =
            binding?.url == "http://hl7.org/fhir/ValueSet/mimetypes"
            || parameter.isCustom && binding == nil && code.contains("/")
        guard isBelow, isMIMEType else { throw missingSystem }
        // The MIME type with any parameters, or all subtypes of a type.
        let prefix = code + (code.contains("/") ? ";" : "/")
        let extended = ValueTest(
            matches: {
                guard case .token(_, let found) = $0 else { return false }
                return found.utf8.starts(with: prefix.utf8)
            }, filters: [.prefix(Term.make(parameter.id, .token, prefix.utf8))])
        return .any(of: [same, extended])
    }

    private func codeTest(_ question: CodeJudge.Question, _ parser: ValueParser) throws -> ValueTest
    {
        guard let judge = try terminology?.judge(question, in: self) else {
            throw SearchError(.unsupported, "No terminology is available")
        }
        if judge.doubts == .release { releaseJudges += 1 }
        return judge.test(parser.id)
    }
}
