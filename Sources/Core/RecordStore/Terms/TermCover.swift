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

    package func claim(of term: IndexTerm) -> Claim { numberedClaim(of: term).claim }

    /// Adds the term to a list for `uncovered(listed:by:)` if its claim is `entry`.
    package func claim(of term: IndexTerm, listingIn list: inout PackedRows) -> Claim {
        let (claim, number) = numberedClaim(of: term)
        guard claim == .entry else { return claim }
        list.append(varint: UInt64(number))
        term.value.withUnsafeBytes { list.append(field: $0) }
        return claim
    }

    private func numberedClaim(of term: IndexTerm) -> (claim: Claim, number: Int) {
        guard let number = type.number(of: term.name) else { return (.row, 0) }
        let form = type.shapes[number].form
        if form == .id {
            let id = key[type.names[number].keyPrefix.count...]
            return (id == term.value[...] ? .key : .row, number)
        }
        if form == .systemToken, Self.isNHSNumber(term.name, term.value) { return (.row, number) }
        return (term.value.withUnsafeBytes { form.admits($0) } ? .entry : .row, number)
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

    /// As `uncovered(_:by:)`, without an allocation for a term that is covered.
    ///
    /// - Parameter list: from `claim(of:listingIn:)` for the same key.
    /// - Parameter entry: its terms, ascending.
    package func uncovered(listed list: PackedRows.Raw, by entry: [PackedRows.Raw])
        throws(DecodingFailure) -> [IndexTerm]
    {
        var (offset, terms) = (0, [IndexTerm]())
        let bound = PostingBuffer()
        while offset < list.count {
            let name = type.names[Int(try PackedRows.varint(in: list, at: &offset))]
            let value = try PackedRows.field(in: list, at: &offset)
            if !name.isCovered(value, by: entry, bound) {
                terms.append(IndexTerm(name: name.name, value: Bytes(value)))
            }
        }
        return terms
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
