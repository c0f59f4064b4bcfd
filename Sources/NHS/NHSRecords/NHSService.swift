import FHIRSearch
import FHIRValidation
import JSON

/// The national services, and the records that each owns.
package enum NHSService {
    package static let summaryPrefix = "DocumentReference/scr-"
    package static let prescriptionPrefix = "Task/eps-"

    package static let demographicsPath: String = "/personal-demographics/FHIR/R4"

    package static let pds = RecordOwner(
        "PDS", .registry, prefixes: ["Patient/"],
        publicBase: ("https://api.service.nhs.uk", demographicsPath)
    ) { id, _ in NHSNumber.isValid(id) }
    package static let eps = RecordOwner(
        "EPS", .messaging, prefixes: [prescriptionPrefix, "Bundle/"])
    package static let scr = RecordOwner(
        "the SCR", .summaries, prefixes: [summaryPrefix, "Consent/scr-", "AuditEvent/scr-"])
    package static let nrl = RecordOwner("the NRL", .locator, prefixes: ["DocumentReference/"]) {
        _, tree in Pointer(stored: .object(tree)) != nil
    }
    package static let ods = RecordOwner("ODS", .directory, prefixes: [])
}

extension ServiceTerms {
    package static let nhs = ServiceTerms(
        patientExtension: PatientShapes.nominatedPharmacy, queueSystem: PharmacyQueue.system,
        derivedPrefixes: ["$nominations/", "$exceptions/", "$revoked/"])
}

extension PatientIdentity {
    /// An ODS code.
    package var nominatedPharmacy: String? { serviceValue }

    package static func nominatedPharmacy(of patient: JSONObject) -> String? {
        ServiceTerms.nhs.value(of: patient)
    }
}
