import FHIRSearch
import FHIRValidation
import JSON

/// The checks of a Patient in a first load. They only warn, because the base may never become PDS's.
package enum LoadedPatient {
    package static func warnings(id: String, _ patient: JSONObject) -> [String] {
        var warnings: [String] = []
        guard NHSNumber.isValid(id) else {
            if id.utf8.count == 10, id.isDigits {
                warnings.append(
                    "the Patient's id has ten digits but is not a valid NHS number, so PDS cannot serve it"
                )
            }
            return warnings
        }
        if !OrganisationUse.all(inPatient: .object(patient), replacing: nil).isEmpty {
            warnings.append(
                "a load does not check ODS codes, so unknown or closed practices and pharmacies are accepted; `spinectl fhir import` into PDS's base reports them"
            )
        }
        if PatientIdentity.successorLink(in: patient) == nil,
            !PatientRecords.presentNumbers(besideIDOf: patient).isEmpty
        {
            warnings.append(
                "the Patient's id and its identifier are different NHS numbers; PDS finds it by its id"
            )
        }
        return warnings
    }
}
