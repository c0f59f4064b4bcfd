import FHIRSearch
import FHIRValidation
import JSON

/// The kinds of change to a patient that subscribers are told of (docs/reference/pds.md). The names are the Multicast
/// Notification Service's.
package enum PatientEvent: String, CaseIterable, Sendable {
    case recordChange = "pds-record-change-2"
    case changeOfGP = "pds-change-of-gp-2"
    case death = "pds-death-notification-2"
    case numberChange = "nhs-number-change-2"

    /// The result of reading the NHS number at PDS.
    private enum Standing: Equatable {
        case current, invalidated
        case superseded(by: String)

        init(_ patient: JSONObject) {
            do {
                if let number = try PatientView.successor(of: patient) {
                    self = .superseded(by: number)
                } else {
                    let label = Demographics.Confidentiality(patient)
                    self = label == .invalidated ? .invalidated : .current
                }
            } catch {
                self = .invalidated
            }
        }
    }

    /// The events of one write of `Patient/id`, in the order of the cases. They reveal no more than reads at PDS would.
    ///
    /// - Parameters:
    ///   - previous: nil for a new patient.
    ///   - written: nil for a deletion.
    ///   - latest: the record now. A restriction since the write applies to its events too.
    ///   - restriction: the strictest of the records that are now merged with it.
    package static func all(
        id: String, previous: JSONObject?, written: JSONObject?, latest: JSONObject?,
        restriction: Demographics.Confidentiality = .unrestricted
    ) -> [PatientEvent] {
        guard NHSNumber.isValid(id) else { return [] }
        guard let written else { return [.recordChange] }
        let (before, after) = (previous.map(Standing.init) ?? .current, Standing(written))
        guard after == .current else {
            return before == after ? [] : [.recordChange, .numberChange]
        }

        let label = max(
            restriction, Demographics.Confidentiality(written),
            latest.map { Demographics.Confidentiality($0) } ?? .unrestricted)
        let new = PatientView.resource(written, version: 0, confidentiality: label)
        let old: JSONValue? = previous.flatMap {
            guard before == .current else { return nil }
            return PatientView.resource(
                $0, version: 0, confidentiality: Demographics.Confidentiality($0))
        }
        var events: [PatientEvent] = [.recordChange]
        if label == .unrestricted, practice(in: old) != practice(in: new) {
            events.append(.changeOfGP)
        }
        if label <= .restricted, death(in: old) != death(in: new) { events.append(.death) }
        if before != after { events.append(.numberChange) }
        return events
    }

    static func practice(in view: JSONValue?) -> JSONValue? {
        view?.items("generalPractitioner").first?["identifier"]?["value"]
    }

    /// The date of death, and whether its notification is informal or formal.
    private static func death(in view: JSONValue?) -> [String?] {
        let status = view?.part(PatientShapes.deathNotification)?.part("deathNotificationStatus")
        let undated: String? = view?["deceasedBoolean"] == true ? "undated" : nil
        return [
            view?["deceasedDateTime"]?.string ?? undated,
            status?["valueCodeableConcept"]?.firstCode,
        ]
    }
}
