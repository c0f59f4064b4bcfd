import FHIRSearch

/// A second search, which finds out whether a patient has labelled resources that are withheld from a user.
///
/// It keeps only the types and the patient of the user's search, so the notice tells nothing of a resource's content.
struct WithheldProbe: Sendable {
    static let patientNames = Set(
        ["patient", "subject", "patient:Patient", "subject:Patient"].flatMap {
            [$0, "\($0).identifier", "\($0):identifier"]
        })

    /// Confined to the user's scopes, and neither screened nor audited.
    let searcher: Searcher
    let request: SearchsetRequest

    /// nil unless this is the first page of a search by patient, for a caller from whom labelled resources are withheld.
    init?(_ asked: SearchsetRequest, in db: Database) throws(FHIRFailure) {
        guard asked.paging.token == nil,
            RecordPolicy.decide(db.access.policy, .read, .init(label: .restricted)) != .allow
        else { return nil }
        let scope: SearchScope
        switch asked.target {
        case .resources(let given): scope = given
        case .lastN: scope = SearchScope(type: "Observation")
        case .everything("Patient", let id?):
            scope = SearchScope(compartment: .init(type: "Patient", id: id))
        case .everything: return nil
        }
        let named = asked.items.filter { Self.patientNames.contains($0.name) }
        guard !named.isEmpty || scope.compartment?.type == "Patient",
            scope.compartment?.type ?? "Patient" == "Patient"
        else { return nil }
        request = try SearchsetRequest(
            .resources(scope),
            named + asked.items.filter { $0.name == "_type" && scope.type == nil } + [
                QueryItem(name: "_security", value: "R,V"), QueryItem(name: "_count", value: "1"),
            ], base: asked.base, db.limits)
        searcher = Searcher(db: db.acting(for: db.unscreened.access))
    }

    /// For the forms of `$everything` that have no probe. It does not depend on the data.
    static func caveat(for target: SearchTarget, in db: Database) -> String? {
        guard case .everything(let type, let id) = target, type != "Patient" || id == nil,
            RecordPolicy.decide(db.access.policy, .read, .init(label: .restricted)) != .allow
        else { return nil }
        return "The record policy leaves out any resources that are labelled as restricted"
    }

    /// - Parameter found: nil if the probe has failed, which must not fail the user's search.
    static func notices(_ found: SearchsetPage?) -> [String] {
        if let found, found.matches.isEmpty, found.next == nil { return [] }
        return [
            "This result may be incomplete: the patient \(found?.matches.isEmpty == false ? "has" : "may have") resources that are "
                + "labelled as restricted. Seeing them needs spine/restricted, or spine/emergency with X-Emergency-Reason"
        ]
    }
}
