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

    /// False if the index proves that no Patient has a `link` that `PatientIdentity.target` resolves to this id.
    ///
    /// That is so for most patients, and the proof takes two or three seeks without the planner.
    func mayHaveLink(toPatient id: String) throws -> Bool {
        guard partitions == nil, state == nil, isIndexed, let ownReader,
            try unindexed(prefix: Self.patientPrefix).isEmpty
        else { return true }
        func hasTerm(in range: TermRange) throws -> Bool {
            try charge(SearchLimits.entryWork)
            return try ownReader.postings(in: range).next() != nil
        }
        if try hasTerm(in: .exact(Term.make(Self.linkID, .reference, id.utf8, "Patient"))) {
            return true
        }
        // A URL or an identifier counts only as an NHS number.
        guard NHSNumber.isValid(id) else { return false }
        let own: TermRange = .prefix(Term.make(Self.linkID, .identifier, id.utf8, ""))
        try charge(SearchLimits.entryWork)
        var earlier: DistinctTermCursor = try ownReader.terms(
            in: TermRange(lower: Self.firstURLLink, upper: own.upper), descending: true)
        // An empty range rules out both kinds of link with one seek.
        guard let last = try earlier.next() else { return false }
        return try own.contains(last) || hasTerm(in: .exact(ResourceLink.term(Self.patientKey(id))))
    }
}
