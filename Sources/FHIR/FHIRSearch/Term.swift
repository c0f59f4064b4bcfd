import FHIRCore
import FHIRPath
import FHIRSchema
import Primitives
import RecordModel
import RecordStore

/// The bytes of index terms (docs/formats/derived-index.md, "FHIR terms"). A change here or in the extraction of values
/// needs a new extractor version in `IndexDefinition`.
///
/// A restored index is searched before it is verified, so code that reads a stored term must accept any bytes.
enum Term {
    /// A longer term is cut, and its resource is then checked against the search.
    static let bytesMax = 256
    /// The letters that a word term keeps.
    static let wordBytesMax = 32

    // The byte after the type.
    static let typeOrdinal: UInt8 = 1
    static let firstOrdinal: UInt8 = 2
    static let traceOrdinal: UInt8 = 0xFE
    static let customOrdinal: UInt8 = 0xFF
    /// In place of a type: the term names the target of any reference.
    static let anyReference: UInt8 = 0xFE

    /// Every resource whose record fails its checksum has it. No type has the number 0.
    static let damaged: Bytes = [0]
    /// Beside `damaged`: the entry lacks the terms that the resource's writer derived.
    static let salvaged: Bytes = [0, 1]

    /// The byte after the parameter's ID.
    enum Tag: UInt8 {
        case string = 1
        case token, reference, url, identifier, embedded
        /// Dates by their length, so that a bound on the end gives a bound on the start.
        case day, year, period
        case number, canonicalNumber, numberRange
        case latitude
        /// The letters of a name or an address part, from the start of one of its words.
        case word
        /// No value: the parameter has values, such as a text without a code, but none of them has a term.
        case present
        /// No value: a date or number repeats, although R4 allows only one.
        case repeated
    }

    static let dateTags: [(tag: Tag, lengthMax: Int64)] = [
        (.day, Calendar.microsecondsPerDay), (.year, 366 * Calendar.microsecondsPerDay),
        (.period, .max),
    ]

    private static let typeBytes = Dictionary(
        uniqueKeysWithValues: ResourceType.all.enumerated().map { ($1, UInt8($0 + 1)) })

    static func typeByte(_ type: String) -> UInt8 { typeBytes[type] ?? 0xFD }

    /// Every resource of the type has it.
    static func all(of type: String) -> Bytes { [typeByte(type), typeOrdinal] }

    static func referring(to key: Bytes) -> Bytes {
        var term = Bytes()
        term.reserveCapacity(1 + key.count)
        term.append(anyReference)
        term += key
        return term
    }

    static func make(
        _ id: Bytes, _ tag: Tag, _ first: some Sequence<UInt8> = [], _ second: String? = nil
    ) -> Bytes {
        var term = Bytes()
        term.reserveCapacity(id.count + 2 + first.underestimatedCount + (second?.utf8.count ?? 0))
        term += id
        term.append(tag.rawValue)
        term += first
        if let second {
            term.append(0)
            term += second.utf8
        }
        if term.count > bytesMax { term.removeLast(term.count - bytesMax) }
        return term
    }

    static func bytes(_ number: UInt64) -> Bytes {
        withUnsafeBytes(of: number.bigEndian) { Bytes($0) }
    }

    /// Byte order is numeric order.
    static func bytes(_ time: Int64) -> Bytes { bytes(UInt64(bitPattern: time) ^ (1 << 63)) }

    static func bytes(_ number: Double) -> Bytes {
        // Adding zero turns -0 into 0.
        let bits = (number + 0).bitPattern
        return bytes(bits >> 63 == 0 ? bits | 1 << 63 : ~bits)
    }

    /// Reads the end of a date term.
    static func timeSpan(of term: Bytes) -> TimeSpan {
        func time(at start: Int) -> Int64 {
            let bits = term.withUnsafeBytes {
                $0.loadUnaligned(fromByteOffset: start, as: UInt64.self)
            }
            return Int64(bitPattern: UInt64(bigEndian: bits) ^ (1 << 63))
        }
        guard term.count >= 16 else { return TimeSpan(lower: 0, upper: 0) }
        return TimeSpan(lower: time(at: term.count - 16), upper: time(at: term.count - 8))
    }

    static func add(_ value: ElementValue, id: Bytes, withWords: Bool, to terms: inout [Bytes]) {
        switch value {
        case .string(let text): terms.append(make(id, .string, StringFolding.fold(text)))
        case .name(let text):
            let folded = StringFolding.fold(text)
            terms.append(make(id, .string, folded))
            guard withWords, !NameWords.isOneWord(folded) else { return }
            let name = NameWords(folded: folded)
            for start in name.starts {
                let key = name.letters[start...].prefix(wordBytesMax)
                // The string term serves for a word with which it starts.
                if !folded.starts(with: key) { terms.append(make(id, .word, key)) }
            }
        case .token(let system, let code): terms.append(make(id, .token, code.utf8, system))
        case .reference(let target): terms.append(make(id, .reference, target.id.utf8, target.type))
        case .url(let url, let version): terms.append(make(id, .url, url.utf8, version ?? ""))
        case .identifier(let system, let value):
            terms.append(make(id, .identifier, value.utf8, system))
        case .embedded: terms.append(make(id, .embedded))
        case .date(let span):
            let (length, overflows) = span.upper.subtractingReportingOverflow(span.lower)
            let tag = dateTags.first { !overflows && length <= $0.lengthMax }?.tag ?? .period
            terms.append(make(id, tag, bytes(span.lower) + bytes(span.upper)))
        case .number(let span): terms.append(number(span.point, id))
        case .quantity(let span, let unit):
            terms.append(number(span.point, id))
            guard let point = span.point, let ucum = unit.ucum else { return }
            terms.append(
                ucum.canonicalValue(point).map { canonical(id, ucum) + bytes($0.approximation) }
                    ?? make(id, .numberRange))
        case .position(let latitude, _): terms.append(make(id, .latitude, bytes(latitude)))
        // The first component narrows the candidates enough.
        case .composite(let parts):
            for value in parts[0] { add(value, id: id, withWords: withWords, to: &terms) }
        case .text, .typedIdentifier, .nhsNumber: break
        }
    }

    private static func number(_ point: ExactDecimal?, _ id: Bytes) -> Bytes {
        point.map { make(id, .number, bytes($0.approximation)) } ?? make(id, .numberRange)
    }

    /// Followed by the value in the unit's base units.
    static func canonical(_ id: Bytes, _ unit: UCUMUnit) -> Bytes {
        make(id, .canonicalNumber, unit.canonicalCode.utf8.prefix(64), "")
    }
}

extension Parameter {
    /// A resource that has a value has a term with one of these tags.
    var tags: [Term.Tag] {
        if isPhonetic { return [.token] }
        return switch kind == .composite ? components.first?.kind ?? kind : kind {
        case .string: [.string]
        case .token: [.token, .present]
        case .reference: [.reference, .url, .identifier, .embedded, .present]
        case .uri: [.url]
        case .date: Term.dateTags.map(\.tag)
        case .number, .quantity: [.number, .numberRange]
        case .special: [.latitude]
        case .composite: [.present]
        }
    }

    /// nil if a term that starts with the parameter's ID has no known tag.
    func tag(of term: Bytes) -> Term.Tag? {
        term.count > id.count ? Term.Tag(rawValue: term[id.count]) : nil
    }

    /// Whether a resource with several values has the term `Term.Tag.repeated`.
    var marksRepeats: Bool {
        (kind == .date || kind == .number || kind == .quantity) && !isCustom && hasOneElement
    }
}

/// Index terms that a resource must have to match.
struct TermFilter {
    var range: TermRange
    /// Narrows the range by the term alone.
    var accepts: ((Bytes) -> Bool)?
    /// True if having such a term is also sufficient.
    var isExact = false

    func matches(_ term: Bytes) -> Bool { range.contains(term) && accepts?(term) != false }

    /// nil if the range can hold several.
    var onlyTerm: Bytes? {
        range.upper.last == 0 && range.upper.dropLast() == range.lower[...] ? range.lower : nil
    }

    static func each(of lists: [[TermFilter]], passes term: Bytes) -> Bool {
        lists.allSatisfy { filters in filters.contains { $0.matches(term) } }
    }

    static func exact(_ term: Bytes, isExact: Bool = true) -> TermFilter {
        TermFilter(range: .exact(term), isExact: isExact && term.count < Term.bytesMax)
    }

    static func prefix(_ term: Bytes, isExact: Bool = true) -> TermFilter {
        TermFilter(range: .prefix(term), isExact: isExact && term.count < Term.bytesMax)
    }

    /// All terms with a tag whose value passes a test, or was cut.
    static func scan(_ id: Bytes, _ tag: Term.Tag, _ test: @escaping (ArraySlice<UInt8>) -> Bool)
        -> TermFilter
    {
        TermFilter(
            range: .prefix(Term.make(id, tag)),
            accepts: { $0.count == Term.bytesMax || test($0.dropFirst(id.count + 1)) })
    }

    /// The terms that continue a prefix with a value from `low` through `high`.
    static func between(_ prefix: Bytes, _ low: Bytes, _ high: Bytes) -> TermFilter {
        TermFilter(
            range: TermRange(lower: prefix + low, upper: TermRange.prefix(prefix + high).upper))
    }
}

extension [TermFilter] {
    /// Whether an entry has a term that proves a match; nil if its terms only allow one.
    func verdict(on entry: DerivedEntry) -> Bool? {
        guard var hull = first?.range else { return false }
        for filter in dropFirst() {
            if filter.range.lower.lexicographicallyPrecedes(hull.lower) {
                hull.lower = filter.range.lower
            }
            if hull.upper.lexicographicallyPrecedes(filter.range.upper) {
                hull.upper = filter.range.upper
            }
        }
        var verdict: Bool? = false
        for term in entry.terms(in: hull) {
            for filter in self where filter.matches(term) {
                if filter.isExact { return true }
                verdict = nil
            }
        }
        return verdict
    }
}
