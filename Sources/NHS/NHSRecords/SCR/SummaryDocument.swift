import FHIRValidation
import JSON
import Primitives

/// The DocumentReference that holds a patient's latest summary (docs/formats/fhir-records.md).
///
/// The summary is its attachment, so the resource is valid FHIR whatever was uploaded. One resource has both the UUID and
/// the content, so no revert or restore can separate them.
package struct SummaryDocument: Sendable {
    private static let idSystem = "https://fhir.nhs.uk/Id/nhsSCRUUID"

    /// The summary's UUID.
    package let id: String
    package let nhsNumber: String
    private let data: String
    /// The `name` of each summary under another NHS number that this one, or an earlier version, has replaced.
    private let replaced: [String]

    private var name: String { "\(nhsNumber)/\(id.lowercased())" }

    package func replaces(_ other: SummaryDocument) -> Bool { replaced.contains(other.name) }

    /// The resource to store for a summary.
    ///
    /// - Parameter merged: the summaries under former numbers that are no longer shown. They stay stored, for an undo.
    package static func resource(
        for summary: Summary, date: String, replacing merged: [SummaryDocument] = []
    ) -> JSONValue {
        let relations = merged.map { other -> JSONValue in
            let name: JSONValue = ["system": "urn:spine:scr:summary", "value": .string(other.name)]
            return ["code": "replaces", "target": ["identifier": name]]
        }
        let data = Base64.standard.encode(summary.bundle.serialized())
        let attachment: JSONValue = [
            // Not application/fhir+json, which would promise valid FHIR.
            "contentType": "application/json",
            "data": .string(data + String(repeating: "=", count: -data.utf8.count & 3)),
        ]
        let resource: JSONValue = [
            "resourceType": "DocumentReference",
            "id": .string(SummarySubject.resourceID(summary.nhsNumber)),
            "masterIdentifier": ["system": .string(idSystem), "value": .string(summary.id)],
            "status": "current", "type": Summary.type,
            "subject": SummarySubject.reference(summary.nhsNumber), "date": .string(date),
            "content": [["attachment": attachment]],
        ]
        return resource.with("relatesTo", items: relations)
    }

    /// - Throws: 500 if the resource is not a summary of this patient.
    package init(stored: JSONValue, of number: String) throws(ServiceError) {
        guard SummarySubject.isReference(stored["subject"], to: number) else {
            throw SummarySubject.damage("DocumentReference", number, "it is not about this patient")
        }
        guard let id = stored["masterIdentifier"]?["value"]?.string, id.isUUID,
            let data = stored.items("content").first?["attachment"]?["data"]?.string
        else {
            throw SummarySubject.damage(
                "DocumentReference", number, "it has no UUID or no attachment")
        }
        (self.id, nhsNumber, self.data) = (id, number, data)
        replaced = stored.items("relatesTo").compactMap {
            $0["target"]?["identifier"]?["value"]?.string
        }
    }

    /// - Throws: 500 unless the attachment is the summary that the resource names.
    package func summary() throws(ServiceError) -> Summary {
        func damage(_ cause: String) -> ServiceError {
            SummarySubject.damage("DocumentReference", nhsNumber, "its attachment \(cause)")
        }
        guard let bytes = Base64.standard.decode(padded: Bytes(data.utf8)) else {
            throw damage("is not base64")
        }
        let summary: Summary
        // The cause could quote another patient's summary.
        do { summary = try Summary(JSONParser.parse(bytes)) } catch {
            throw damage("is not a summary")
        }
        guard summary.nhsNumber == nhsNumber, summary.isNamed(id) else {
            throw damage("has another patient or UUID")
        }
        return summary
    }

    /// The entries of the response that gives the latest summary's UUID.
    ///
    /// - Parameter base: the API's URL.
    package func entries(for nhsNumber: String, permission: SummaryPermission, base: String)
        -> [JSONValue]
    {
        let url =
            "\(base)/Bundle?composition.identifier=\(id)&composition.subject:Patient.identifier=\(NHSNumber.system)%7C\(nhsNumber)"
        let reference: JSONValue = [
            "resourceType": "DocumentReference", "id": .string(id.lowercased()),
            "masterIdentifier": ["system": .string(Self.idSystem), "value": .string(id)],
            "status": "current", "type": Summary.type,
            "subject": ["reference": .string("Patient/\(nhsNumber)")],
            "securityLabel": [["coding": [permission.coding]]],
            "content": [["attachment": ["url": .string(url)]]],
            "context": ["event": [Summary.type]],
        ]
        let patient: JSONValue = [
            "resourceType": "Patient", "id": .string(nhsNumber),
            "identifier": [SummarySubject.identifier(nhsNumber)],
        ]
        return [
            [
                "fullUrl": .string("\(base)/DocumentReference/\(id.lowercased())"),
                "resource": reference, "search": ["mode": "match"],
            ],
            ["fullUrl": .string("\(base)/Patient/\(nhsNumber)"), "resource": patient],
        ]
    }
}
