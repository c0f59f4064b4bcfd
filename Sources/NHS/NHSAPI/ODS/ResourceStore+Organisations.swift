import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords

extension ResourceStore {
    func directory() async throws(FHIRFailure) -> DirectoryCopy {
        try await directoryReader.current()
    }

    func findings(of uses: [OrganisationUse]) async -> [OrganisationUse.Finding] {
        await directoryReader.findings(of: uses)
    }

    /// Refuses the request, or adds to its header `Warning`.
    func check(_ uses: [OrganisationUse], else code: ServiceError.Code) async throws(ServiceError) {
        for finding in await findings(of: uses) {
            guard !finding.isRefusal else {
                throw ServiceError(
                    code,
                    "\(finding.text). Check the code; if it is right, an operator must update the directory"
                )
            }
            warn(finding.text)
        }
    }

    /// For a new order.
    func checkOrganisations(of message: PrescriptionMessage, patient: PatientIdentity?)
        async throws(ServiceError)
    {
        // The outcome must not confirm a guess of a restricted patient's pharmacy.
        let nominated = patient?.restriction == .unrestricted ? patient?.nominatedPharmacy : nil
        try await check(
            OrganisationUse.all(inOrder: message, nominated: nominated), else: .invalidValue)
    }

    /// Never waits or refuses: a closed pharmacy must still return and claim, and a new one dispense.
    func warnOfSender(of message: PrescriptionMessage) {
        for finding in directoryReader.unconfirmedFindings(of: [
            OrganisationUse(message.organisation, as: .sender)
        ]) {
            warn(finding.text)
        }
    }
}
