import Primitives
import RecordModel

/// Decides which terms of one FHIR record need rows in table `index`
/// (docs/formats/fhir-records.md, "Terms without rows"). A row that is not needed is harmless.
package struct TermCover: Sendable {
    package enum Claim: Hashable, Sendable {
        /// The term always has a row.
        case row
        /// The record's key covers it.
        case key
        /// The record's derived entry may cover it.
        case entry
    }

    /// A Patient is found by NHS number with one seek, and before a restore has sent the derived index.
    private static let nhsNumberName = Bytes("Patient.identifier|".utf8)
    private static let nhsNumberPrefix = Bytes("https://fhir.nhs.uk/Id/nhs-number\0".utf8)

    private let key: Bytes
    private let type: CoveredType

    /// nil if all terms of the record need rows.
    package init?(key: Bytes, in keyspace: KeyspaceID) {
        guard keyspace.isFHIR, let type = CoveredType.named(in: key, before: "/") else {
            return nil
        }
        (self.key, self.type) = (key, type)
    }

    package func claim(of term: IndexTerm) -> Claim {
        guard let name = type.name(term.name), !Self.isNHSNumber(term.name, term.value) else {
            return .row
        }
        if name.form == .id { return key[name.keyPrefix.count...] == term.value[...] ? .key : .row }
        return name.admits(term.value) ? .entry : .row
    }

    /// The derived terms of which any one covers it; nil unless its claim is `entry`.
    func range(of term: IndexTerm) -> TermRange? {
        Self.isNHSNumber(term.name, term.value) ? nil : type.name(term.name)?.terms(for: term.value)
    }

    /// The terms that an entry could cover, but this one does not.
    ///
    /// - Parameter entry: its terms; nil if the record has none.
    package func uncovered(_ terms: [IndexTerm], by entry: [Bytes]?) -> [IndexTerm] {
        terms.filter { term in
            guard let range = range(of: term) else { return false }
            return !range.containsAny(of: entry ?? [])
        }
    }

    /// - Parameter entry: the count of its terms, then each with its length.
    package func uncovered(_ terms: [IndexTerm], by entry: PackedRows.Raw) throws(DecodingFailure)
        -> [IndexTerm]
    {
        var offset = 0
        var listed: [PackedRows.Raw] = []
        listed.reserveCapacity(64)
        for _ in 0..<(try PackedRows.varint(in: entry, at: &offset)) {
            listed.append(try PackedRows.field(in: entry, at: &offset))
        }
        return terms.filter { term in
            guard let range = range(of: term) else { return false }
            let at = range.lower.withUnsafeBytes { lower in
                binarySearch(from: 0, to: listed.count) {
                    PackedRows.compare(listed[$0], lower) >= 0
                }
            }
            return at == listed.count
                || range.upper.withUnsafeBytes { PackedRows.compare(listed[at], $0) >= 0 }
        }
    }

    /// The name, if a term that matches may have no row.
    static func name(of match: TermMatch, in keyspace: KeyspaceID) -> CoveredName? {
        guard keyspace.isFHIR else { return nil }
        switch match.values {
        case .exact(let value), .prefix(let value):
            if isNHSNumber(match.name, value) { return nil }
        case .range: break
        }
        return CoveredType.named(in: match.name, before: ".")?.name(match.name)
    }

    private static func isNHSNumber(_ name: Bytes, _ value: Bytes) -> Bool {
        name == nhsNumberName && value.count >= nhsNumberPrefix.count
            && value[..<nhsNumberPrefix.count] == nhsNumberPrefix[...]
    }
}

extension TermRange {
    /// An entry's terms are in order. In any other list this may miss a term, which only costs a row.
    func containsAny(of terms: [Bytes]) -> Bool {
        let at = terms.lowerBound(lower)
        return at < terms.count && !terms[at].precedes(lower) && terms[at].precedes(upper)
    }
}
