import JSON
import RecordModel

extension PatientRecords {
    /// The last content of a Patient that was deleted at cluster level 5, when no identity record was written.
    ///
    /// Such a deletion has separated the Patient from its survivor and started a review, so the link is left out.
    func unrecordedContent(ofDeleted id: String) throws -> JSONObject? {
        try newest { view in
            guard let last = try view.lastVersion(of: SearchView.patientKey(id)),
                last.content == nil, last.authorship.kind != .revert
            else { return nil }
            var tree: JSONObject? = try view.content(of: last)?.tree
            tree?["link"] = nil
            return tree
        }
    }
}
