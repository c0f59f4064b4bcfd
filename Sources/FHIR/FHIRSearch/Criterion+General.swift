import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// The parameters that every type has, and compartments.
extension SearchView {
    func general(_ code: String, _ modifier: String?, _ escaped: [String], of type: String) throws
        -> Criterion
    {
        let values = escaped.map(SearchValue.unescape)
        switch (code, modifier) {
        case ("_id", nil):
            var criterion = Criterion.keys(Set(values.map { Bytes("\(type)/\($0)".utf8) }))
            let ids = Set(values)
            criterion.matches = { $0.id.map(ids.contains) ?? false }
            return criterion
        case ("_id", "not"): return try general(code, nil, escaped, of: type).negated
        case ("_lastUpdated", nil):
            let parser = ValueParser(
                name: code, id: [], bases: localBases(base), now: now, zone: zone)
            return try lastUpdated(escaped.map { try parser.date($0) })
        case ("_list", nil):
            return .keys(Set(try values.flatMap { try members(ofList: $0, type: type) }))
        case ("_text", nil), ("_content", nil):
            let queries = values.compactMap(TextQuery.init)
            guard queries.count == values.count else {
                throw SearchError.invalid(
                    code,
                    "it takes up to \(TextQuery.tokensMax) words and \"phrases\" with AND, OR, NOT and parentheses"
                )
            }
            let words = values.reduce(0) { $0 + 1 + $1.utf8.count { $0 == 0x20 || $0 == 0x28 } }
            var criterion = Criterion(matches: { [self] subject in
                let json = subject.node.json
                let text =
                    code == "_text"
                    ? TextQuery.text(of: json["text"]?["div"], isNarrative: true)
                    : TextQuery.text(of: json)
                try charge(words * text.count / 512)
                return queries.contains { $0.matches(text) }
            })
            criterion.hint = TextQuery.any(queries).hint
            return criterion
        case ("_has", _):
            throw SearchError.invalid(code, "the form is _has:Type:reference:parameter")
        default: throw SearchError.unsupported(modifier ?? "", of: code)
        }
    }

    private func lastUpdated(_ tests: [DateTest]) throws -> Criterion {
        // `meta.lastUpdated` shows milliseconds.
        let precision: Int64 = 1_000
        func matches(_ microseconds: UInt64) -> Bool {
            let lower = min(Int64(clamping: microseconds), .max - precision) / precision * precision
            return tests.contains { $0.matches(TimeSpan(lower: lower, upper: lower + precision)) }
        }
        let starts = tests.map { $0.starts(lengthMax: precision) }
        var (lower, upper) = (positions.lowerBound, allPositions.upperBound)
        if let reader = ownReader, let earliest = starts.map(\.lowerBound).min(), earliest > 0 {
            let first = try reader.firstRevision(notBefore: UInt64(earliest))
            // The change log says nothing about the times of versions below the history floor.
            if first > reader.historyFloor.next { lower = .first(of: first) }
        }
        if ownReader != nil, let latest = starts.map(\.upperBound).max(), latest < .max {
            upper = .first(of: try endOfRevisions(before: UInt64(max(0, latest + precision))))
        }
        return Criterion(
            matches: {
                if $0.microseconds == PartitionState.unknownTime {
                    throw PartitionState.UnknownTime()
                }
                return $0.microseconds.map(matches) ?? false
            }, time: matches,
            positions: min(lower, upper)..<upper)
    }

    /// Neither this revision nor a higher one has an earlier timestamp.
    package func endOfRevisions(before time: UInt64) throws -> Revision {
        try state == nil
            ? reader.firstRevision(notBefore: time)
            : reader.latest.cut(at: max(1, time) - 1).lastRevision.next
    }

    private func members(ofList id: String, type: String) throws -> [Bytes] {
        guard ResourceID.isValid(id) else {
            throw SearchError(
                .unsupported,
                "Search parameter '_list' takes the id of a List; functional lists are not supported"
            )
        }
        depend(on: "List/\(id)")
        let entries = try resource(Bytes("List/\(id)".utf8))?.tree["entry"]?.array ?? []
        return entries.filter { $0["deleted"] != true }
            .compactMap { $0["item"]?["reference"]?.string.flatMap(localReference) }
            .filter { $0.type == type }.map(\.key)
    }

    /// The target, if the text refers to this server.
    func localReference(_ text: String) -> LocalReference? {
        let relative = localBases(base).path(of: text) ?? text
        guard case .relative(let type, let id, let version) = ReferenceTarget(relative) else {
            return nil
        }
        return LocalReference(type: type, id: id, version: version)
    }

    /// Membership of a type's resources in one of R4's compartments.
    ///
    /// - Returns: nil if the compartment cannot hold the type.
    package func compartment(_ owner: String, id: String, of type: String) throws -> Criterion? {
        let codes = Schema.r4.compartment(code: owner)?.parameters[type] ?? []
        let target = LocalReference(type: owner, id: id)
        let criteria = try codes.compactMap { Parameter.standard($0, of: type) }.map { parameter in
            let parser = parser(parameter)
            let byNumber =
                try owner == "Patient"
                ? [patientRecords.numberTest(parser, [id])] + mergedTests(parameter, with: id) : []
            return criterion(parameter, .any(of: [parser.local(target)] + byNumber))
        }
        guard type == owner else { return criteria.isEmpty ? nil : .any(of: criteria) }
        // The owner belongs to its own compartment, but has no term that says so.
        let linked = Criterion.any(of: criteria)
        guard let others = try findFew(type, linked) else {
            return .any(of: [.keys([target.key]), linked])
        }
        return .keys(Set([target.key] + others.map(\.key)))
    }

    /// For `$everything`: the clinical date overlaps the time from a start or until an end, or is missing.
    ///
    /// - Returns: nil if the type has no clinical date.
    package func careDate(_ text: String, isStart: Bool, of type: String) throws -> Criterion? {
        guard let limit = DateInterval(text, form: .search, zone: zone) else {
            throw SearchError.invalid(isStart ? "start" : "end", "not a date")
        }
        let codes = [
            "date", "authoredon", "effective", "effective-time", "onset-date", "occurrence",
            "created",
        ]
        guard
            let parameter = codes.compactMap({ Parameter.standard($0, of: type) }).first(where: {
                $0.kind == .date
            })
        else { return nil }
        return Criterion(matches: { [zone] subject in
            let values = parameter.values(in: subject.node, zone: zone)
            return values.isEmpty
                || values.contains {
                    guard case .date(let span) = $0 else { return false }
                    return isStart ? span.upper > limit.lower : span.lower < limit.upper
                }
        })
    }

    /// The distinct values of `_tag`, `_security` or `_profile` among the resources of some types.
    ///
    /// - Returns: codes with their systems, or URLs with their versions.
    package func labels(_ code: String, of types: [String]) throws -> Set<[String]> {
        var labels: Set<[String]> = []
        func add(_ resource: Resource, _ parameter: Parameter) {
            for value in parameter.values(in: resource.node) {
                if case .token(let system, let code) = value { labels.insert([code, system]) }
                if case .url(let url, let version) = value { labels.insert([url, version ?? ""]) }
            }
        }
        for parameter in types.compactMap({ Parameter.standard(code, of: $0) }) {
            guard !isConfined(parameter.type) else {
                for hit in try findAll(parameter.type, []) {
                    add(try hit.resource(in: self), parameter)
                }
                continue
            }
            try forEachLabelled(code, of: parameter.type) { add($0, parameter) }
            let foreign = try foreignResources(
                .labelled(type: parameter.type, code: code),
                in: holders(named: nil, of: [parameter.type]))
            for resource in foreign ?? [] {
                if let shown = try screened(resource, isLatest: true) { add(shown, parameter) }
            }
        }
        return labels
    }

    /// Calls `body` with one of the view's own resources for each distinct term, and with those that are not indexed.
    func forEachLabelled(_ code: String, of type: String, _ body: (Resource) -> Void) throws {
        guard let parameter = Parameter.standard(code, of: type) else { return }
        try state?.watch(prefix: Bytes("\(type)/".utf8)) { !parameter.values(in: $0.node).isEmpty }
        var range = TermRange.prefix(parameter.id)
        for hit in try unindexed(prefix: Bytes("\(type)/".utf8), having: [[range]]) {
            if let shown = try screened(hit.stored(in: self), isLatest: isCurrent) { body(shown) }
        }
        while isIndexed, let posting = try reader.postings(in: range).next() {
            if let resource = try resource(reader.derivedEntry(at: posting.position).key) {
                body(resource)
            }
            range.lower = posting.term + [0]
        }
    }

    func localReference(_ value: ElementValue) -> LocalReference? {
        switch value {
        case .reference(let target): return target
        case .url(let url, let version):
            return localReference(url).map {
                LocalReference(type: $0.type, id: $0.id, version: version)
            }
        default: return nil
        }
    }
}
