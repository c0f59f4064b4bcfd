import FHIRCore
import FHIRSchema

/// The resource types of a patient's record (docs/reference/patient-record.md).
package enum RecordTypes {
    /// The types that can be filed under a patient: R4's Patient compartment, every other type with the search
    /// parameter `patient`, and Binary.
    package static let filed = Set(ResourceType.all.filter { !subjectCodes($0).isEmpty })
        .union(["Patient", "Binary"])

    /// The content of letters and reports.
    package static let attachments: Set = ["Binary", "Bundle"]

    /// The clinical types that have an Attachment. Only these are read for the links that the index lacks.
    static let documents: Set<String> = [
        "BodyStructure", "Communication", "CommunicationRequest", "Consent", "Contract",
        "DiagnosticReport", "DocumentReference", "Media", "Patient", "QuestionnaireResponse",
        "RelatedPerson",
    ]

    /// A resource of these types that is filed under nobody is part of each record that refers to it.
    package static let shared = attachments.union([
        "CareTeam", "Device", "DeviceDefinition", "DeviceMetric", "HealthcareService", "Location",
        "Medication", "MedicationKnowledge", "Organization", "Practitioner", "PractitionerRole",
        "Schedule", "Slot", "Substance",
    ])

    package static let all = filed.union(shared)

    /// The types whose content can be about one person, so that a reference to one matters for access and audit.
    package static let personal = filed.union(attachments).union([
        "BiologicallyDerivedProduct", "EnrollmentResponse", "Linkage", "MessageHeader",
        "PaymentNotice", "PaymentReconciliation", "VerificationResult",
    ])

    /// Whether a resource of the type can be in a record without referring to the patient itself.
    package static func isLinked(_ type: String) -> Bool {
        shared.contains(type) || type == "Provenance"
    }

    /// The parameters that say whom a resource is about.
    static func subjects(of type: String) -> [Parameter] {
        (codes[type]?.subjects ?? []).compactMap { Parameter.standard($0, of: type) }
    }

    /// The compartment's other parameters, such as `performer`. They count only if there is no subject.
    static func participants(of type: String) -> [Parameter] {
        (codes[type]?.participants ?? []).compactMap { Parameter.standard($0, of: type) }
    }

    private static let compartment = Schema.r4.compartment(code: "Patient")?.parameters ?? [:]

    private static let codes = Dictionary(
        uniqueKeysWithValues: filed.subtracting(["Patient"]).map { type in
            let subjects = subjectCodes(type)
            let others = (compartment[type] ?? []).filter {
                $0 != "subject" && !subjects.contains($0)
            }
            return (type, (subjects: subjects, participants: others))
        })

    private static func subjectCodes(_ type: String) -> [String] {
        let patient = Schema.r4.resourceType(named: type).flatMap {
            Schema.r4.searchParameter(code: "patient", of: $0)
        }
        return patient == nil ? compartment[type] ?? [] : ["patient"]
    }
}
