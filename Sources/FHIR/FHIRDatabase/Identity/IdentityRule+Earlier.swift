import FHIRSearch

extension WriteSet {
    /// For a member that is still at cluster level 5. A link without its record would be missed by a leader that has
    /// reached level 6 and begun its scan, so the write then fails and is prepared again.
    mutating func stopOnceIdentitiesAreRecorded() {
        let hasLink: Bool = resources.contains {
            $0.type == "Patient" && PatientIdentity.successor(of: $0.tree) != nil
        }
        if hasLink { compares += Precondition.absent.compares(IdentityRecord.markerKey) }
    }
}
