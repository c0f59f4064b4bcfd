import FHIRSearch
import JSON

/// Which subscriptions with a filter by practice get an event. Getting it shows where the patient is registered, so only
/// a practice that a read showed just before or after the change counts.
extension EventSubscription.Criteria {
    /// Whether the filter has the practice of this Patient.
    package func selects(_ patient: JSONObject?) -> Bool {
        guard let practices, let patient else { return false }
        let view = PatientView.resource(patient, version: 0, confidentiality: .unrestricted)
        return PatientEvent.practice(in: view)?.string.map(practices.contains) == true
    }

    /// The subscriber's share of one change's events about one patient.
    package func delivered(of all: [PatientEvent], wasSelected: Bool, isSelected: Bool)
        -> [PatientEvent]
    {
        guard practices == nil || wasSelected || isSelected else { return [] }
        // A practice's list must be right whatever has changed it. A record change already says so.
        let changesList: Bool =
            practices != nil && wasSelected != isSelected && !events.contains(.recordChange)
        return PatientEvent.allCases.filter {
            events.contains($0) && (all.contains($0) || $0 == .changeOfGP && changesList)
        }
    }
}
