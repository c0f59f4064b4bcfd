import FHIRValidation
import Primitives
import RecordModel
import RecordStore

extension SearchView {
    private static let patientPrefix: Bytes = Bytes("Patient/".utf8)
    private static let linkID: Bytes = PatientRecords.link.id
    /// The terms of `Patient.link` for URLs start here, and those for identifiers follow them.
    private static let firstURLLink: Bytes = Term.make(linkID, .url)

    static func patientKey(_ id: String) -> Bytes {
        var key: Bytes = []
        key.reserveCapacity(patientPrefix.count + id.utf8.count)
        key += patientPrefix
        key += id.utf8
        return key
    }

    /// True only if the base has never had a Patient, as is usual where the registry is in another base.
    func hasNoPatients() throws -> Bool {
        try hasNoVersions(under: Self.patientPrefix, .hasNoPatients)
    }

    func hasNoIdentityRecords() throws -> Bool {
        try hasNoVersions(under: IdentityRecord.prefix, .hasNoIdentityRecords)
    }

    /// As `RecordReader.hasNoVersions`, for the whole base.
    private func hasNoVersions(under prefix: Bytes, _ fact: StateMemo.Fact) throws -> Bool {
        guard traits.isAllLocal, state == nil else { return false }
        return try recall(fact) { try ownReader?.hasNoVersions(under: prefix) ?? false }
    }

    /// False if the index proves that no Patient has a `link` that `PatientIdentity.target` resolves to this id.
    ///
    /// That is so for most patients, and the proof usually takes one or two seeks of one iterator.
    func mayHaveLink(toPatient id: String) throws -> Bool {
        guard traits.isAllLocal, state == nil, isIndexed, let ownReader,
            try unindexed(prefix: Self.patientPrefix, having: [[.prefix(Self.linkID)]]).isEmpty
        else { return true }
        let relative: Bytes = Term.make(Self.linkID, .reference, id.utf8, "Patient")
        // A URL or an identifier counts only as an NHS number.
        guard NHSNumber.isValid(id) else { return try hasPosting(of: relative, ownReader) }
        let own: TermRange = .prefix(Term.make(Self.linkID, .identifier, id.utf8, ""))
        try charge(2 * SearchLimits.entryWork)
        var terms: DistinctTermCursor = try ownReader.terms(
            in: TermRange(lower: relative, upper: own.upper), descending: false)
        guard let first = try terms.next() else { return false }
        if first == relative { return true }
        // This rules out both other kinds of link with one seek.
        guard try terms.next(from: Self.firstURLLink) != nil else { return false }
        return try terms.next(from: own.lower) != nil
            || hasPosting(of: ResourceLink.term(Self.patientKey(id)), ownReader)
    }

    private func hasPosting(of term: Bytes, _ reader: RecordReader) throws -> Bool {
        try charge(SearchLimits.entryWork)
        return try reader.postings(in: .exact(term)).next() != nil
    }
}
