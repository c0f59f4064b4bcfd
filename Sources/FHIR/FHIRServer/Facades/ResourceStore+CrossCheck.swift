import FHIRDatabase
import FHIRSearch
import JSON

/// Why a Patient in a message may not be the person who has its NHS number.
package enum PatientDoubt: Sendable {
    case mismatch, possibleTwin
    /// The caller may not see the registered details, and an outcome would confirm a guess of them.
    case hidden
}

extension ResourceStore {
    /// nil if it is verified, or there is nothing to compare.
    ///
    /// - Parameter patient: from a lookup `withDetails`.
    package func doubt(about sent: JSONValue?, as patient: ResolvedPatient) -> PatientDoubt? {
        // The registry discloses nothing of an invalidated record.
        guard let sent, let identity = patient.identity, !identity.isInvalidated,
            !patient.details.isEmpty, sent["birthDate"] != nil || sent["name"] != nil
        else { return nil }
        guard identity.restriction != .veryRestricted || mayLocate(patient) else { return .hidden }
        return switch CrossCheck(sent, patient.details) {
        case .verified: nil
        case .mismatch: .mismatch
        case .possibleTwin: .possibleTwin
        }
    }

    /// Audits a write whose sender has confirmed the patient in spite of a mismatch.
    package func noteConfirmation(reason: String) {
        service.audit?.noteMismatchOverride(reason: reason)
    }

    /// Audits a read whose response tells something of the patient, but discloses no resource.
    package func cite(nhsNumber: String) { service.audit?.note(patients: [nhsNumber]) }
}
