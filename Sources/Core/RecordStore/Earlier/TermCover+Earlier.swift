import Primitives
import RecordModel

/// Release 0.5.0's rule for the terms of one FHIR record that need no rows in table `index`
/// (docs/formats/fhir-records.md, "Terms without rows").
struct TermCover: Sendable {
    enum Claim: Hashable, Sendable {
        /// The term always has a row.
        case row
        /// The record's key covers it.
        case key
        /// The record's derived entry may cover it.
        case entry
    }

    unowned(unsafe) private let retired: RetiredTerms
    private let key: Bytes
    private let type: CoveredType

    /// nil if all terms of the record need rows.
    init?(key: Bytes, in layout: KeyLayout) {
        guard let retired = layout.retiredTerms, let type = retired.type(in: key, before: "/")
        else { return nil }
        (self.retired, self.key, self.type) = (retired, key, type)
    }

    func claim(of term: IndexTerm) -> Claim {
        guard let number = type.number(of: term.name) else { return .row }
        let form = type.shapes[number].form
        if form == .id {
            return key[type.names[number].keyPrefix.count...] == term.value[...] ? .key : .row
        }
        if form == .systemToken, retired.keeps(term.name, term.value) { return .row }
        return term.value.withUnsafeBytes { form.admits($0) } ? .entry : .row
    }

    /// Whether a put writes the term's row.
    ///
    /// - Parameter entry: the new version's derived terms, if they may cover any.
    func needsRow(_ term: IndexTerm, _ entry: [Bytes]?, isNew: Bool) -> Bool {
        // Also if it is not new, since the previous version's entry may have covered it.
        if let range = range(of: term) { return !range.containsAny(of: entry ?? []) }
        return isNew && (entry == nil || claim(of: term) == .row)
    }

    /// The derived terms of which any one covers it; nil unless its claim is `entry`.
    func range(of term: IndexTerm) -> TermRange? {
        retired.keeps(term.name, term.value) ? nil : type.name(term.name)?.terms(for: term.value)
    }

    /// The name, if a term that matches may have no row.
    static func name(of match: TermMatch, among retired: RetiredTerms?) -> CoveredName? {
        guard let retired else { return nil }
        switch match.values {
        case .exact(let value), .prefix(let value):
            if retired.keeps(match.name, value) { return nil }
        case .range: break
        }
        return retired.type(in: match.name, before: ".")?.name(match.name)
    }
}

extension TermMatch {
    /// Refuses a client's lookup by a term that new versions of resources lack. Never call this in apply.
    func retirement(among retired: RetiredTerms?) -> CommandRefusal? {
        guard let covered = TermCover.name(of: self, among: retired) else { return nil }
        let term = String(decoding: name, as: UTF8.self)
        var search = String(term.map { $0 == "." ? "?" : $0 })
        if covered.form == .dayEnd { search.removeLast(":end".count) }
        search =
            covered.form == .systemToken ? search.dropLast() + "=SYSTEM|VALUE" : search + "=VALUE"
        return .malformed(
            "FHIR resources no longer have the index term \(term), so queries, conditions and checks cannot use it. "
                + "Use the FHIR search \(search), or a conditional FHIR write with these criteria")
    }
}

extension ShardWriter {
    /// Gives a live record the rows that it needs with a new entry, and deletes the others.
    func index(_ record: Record, coveredBy entry: [Bytes]?) throws(RecordStoreError) {
        guard let cover = TermCover(key: record.key, in: layout) else { return }
        for term in record.terms where cover.claim(of: term) != .row {
            let row = layout.index(term, record.key)
            if cover.range(of: term)?.containsAny(of: entry ?? []) == false {
                pending.put(row, StoredIndexEntry.value)
            } else if try tables.value(for: row) != nil {
                pending.delete(row)
            }
        }
    }
}

extension TermRange {
    /// An entry's terms are in order. In any other list this may miss a term, which only costs a row.
    fileprivate func containsAny(of terms: [Bytes]) -> Bool {
        let at = terms.lowerBound(lower)
        return at < terms.count && !terms[at].precedes(lower) && terms[at].precedes(upper)
    }
}
