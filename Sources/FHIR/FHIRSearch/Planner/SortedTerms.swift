import FHIRSchema
import HeapModule
import Primitives
import RecordModel
import RecordStore

/// The index terms of a date, string or token parameter, in the order of their sort values.
///
/// Date terms are in three ranges, by their length, and each range is ordered by start. A descending sort is by end, so a
/// term is held back until no unread term of any range can end later.
struct SortedTerms {
    enum Step {
        /// All terms with the next value. `isCut` if their resources' values may differ beyond the term's length.
        case group([Bytes], value: Bytes, isCut: Bool)
        case pending
        case end
    }

    private struct Source {
        var cursor: DistinctTermCursor
        var lengthMax: Int64
        /// No unread term sorts before this value; nil if that is not known.
        var bound: Bytes?
    }

    private struct Held: Comparable {
        var value: Bytes
        var term: Bytes

        static func < (a: Held, b: Held) -> Bool {
            a.value == b.value
                ? a.term.lexicographicallyPrecedes(b.term)
                : a.value.lexicographicallyPrecedes(b.value)
        }
    }

    private let view: SearchView
    private let parameter: Parameter
    private let key: SortKey
    private let start: Bytes?
    private let required: [[TermFilter]]
    private var sources: [Source] = []
    private var held = Heap<Held>()

    /// - Parameters:
    ///   - start: terms whose values sort before it are left out.
    ///   - required: so are terms that pass no filter of one of these lists.
    init(
        _ view: SearchView, _ parameter: Parameter, _ key: SortKey, from start: Bytes?,
        required: [[TermFilter]]
    ) throws {
        self.view = view
        self.parameter = parameter
        self.key = key
        self.required = required
        self.start = start.map { Bytes($0.prefix(Term.bytesMax - parameter.id.count - 1)) }
        for (tag, lengthMax) in parameter.sortedTags {
            guard let range = range(of: Term.make(parameter.id, tag)) else { continue }
            try view.chargeSeek()
            let cursor = try view.reader.terms(in: range, descending: key.descending)
            sources.append(Source(cursor: cursor, lengthMax: lengthMax))
        }
    }

    private func range(of prefix: Bytes) -> TermRange? {
        func isLess(_ a: Bytes, _ b: Bytes) -> Bool { a.lexicographicallyPrecedes(b) }
        var range = TermRange.prefix(prefix)
        if let start {
            // A date starts before it ends, so the bound on its end also bounds its start.
            if key.descending {
                range.upper = prefix + start + [0]
            } else {
                range.lower = prefix + start
            }
        }
        for filters in required {
            let own = filters.map(\.range).filter { $0.lower.starts(with: prefix) }
            guard let lower = own.map(\.lower).min(by: isLess),
                let upper = own.map(\.upper).max(by: isLess)
            else { return nil }
            if isLess(range.lower, lower) { range.lower = lower }
            if isLess(upper, range.upper) { range.upper = upper }
        }
        return isLess(range.lower, range.upper) ? range : nil
    }

    private var first: Held? { key.descending ? held.max : held.min }

    /// Reads at most one term.
    mutating func next() throws -> Step {
        let best = first
        let open = sources.firstIndex { source in
            guard let best, let bound = source.bound else { return true }
            return !key.precedes(best.value, bound)
        }
        if let open {
            try read(open)
            return .pending
        }
        guard let best else { return .end }
        var terms: [Bytes] = []
        while first?.value == best.value {
            terms.append((key.descending ? held.removeMax() : held.removeMin()).term)
        }
        return .group(terms, value: best.value, isCut: best.term.count == Term.bytesMax)
    }

    private mutating func read(_ index: Int) throws {
        try view.chargeSeek()
        guard let term = try sources[index].cursor.next() else {
            sources.remove(at: index)
            return
        }
        let value = parameter.sortValue(ofTerm: term, descending: key.descending)
        if parameter.kind == .date, key.descending {
            let lengthMax = sources[index].lengthMax
            if lengthMax < .max {
                let start = min(Term.timeSpan(of: term).lower, .max - lengthMax)
                sources[index].bound = Term.bytes(start + lengthMax)
            }
        } else {
            sources[index].bound = value
        }
        if let start, key.precedes(value, start) { return }
        guard TermFilter.each(of: required, passes: term) else {
            return
        }
        held.insert(Held(value: value, term: term))
    }
}

extension Parameter {
    /// The tags of the terms that hold all its sort values; empty if the terms do not.
    var sortedTags: [(tag: Term.Tag, lengthMax: Int64)] {
        switch kind {
        case .date: Term.dateTags
        case .string: [(isPhonetic ? Term.Tag.token : Term.Tag.string, 0)]
        case .token: [(Term.Tag.token, 0)]
        default: []
        }
    }

    func sortValue(ofTerm term: Bytes, descending: Bool) -> Bytes {
        let value = term.dropFirst(id.count + 1)
        guard kind == .date else { return Bytes(value) }
        return Bytes(descending ? value.dropFirst(8) : value.prefix(8))
    }
}
