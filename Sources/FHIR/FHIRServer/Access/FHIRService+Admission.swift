import AccessModel
import FHIRSearch
import NIOCore

extension FHIRService {
    /// A service that acts for the caller of a request.
    ///
    /// - Parameter findsPatient: replace a token's NHS number with the id of the Patient that has it.
    func admitting(
        _ request: FHIRAdmissionRequest, through gatekeeper: any FHIRGatekeeper, findsPatient: Bool
    ) async throws(FHIRFailure) -> FHIRService {
        var admission = try await gatekeeper.admit(request).mapError {
            FHIRFailure($0, hasCredentials: request.authorization != nil)
        }.get()
        if findsPatient, admission.grant.namesPatientByNumber, let number = admission.grant.patient,
            admission.grant.scopes.contains(where: { $0.context == .patient })
        {
            let caller = FHIRCaller(
                peer: request.peer, requestID: request.requestID, admission: admission)
            let found = await FHIRCaller.$current.withValue(caller) { [admission] in
                await patient(numbered: number, request, admission, gatekeeper)
            }
            admission.grant.identifyPatient(as: try found.get())
        }
        var admitted = self
        admitted.access = FHIRAccess(grant: admission.grant, actor: admission.actor)
        admitted.audit = RequestAudit(gatekeeper, admission, on: self)
        return admitted
    }

    /// It is looked up for each request, so that the correction of a wrong number ends the access at once.
    private func patient(
        numbered number: String, _ request: FHIRAdmissionRequest, _ admission: FHIRAdmission,
        _ gatekeeper: any FHIRGatekeeper
    ) async -> Result<String, FHIRFailure> {
        let ids: Set<String>
        do {
            ids = try await withView { Set(try $0.patientRecords.holders(ofNumber: number)) }
        } catch { return .failure(error) }
        if ids.count == 1, let id = ids.first { return .success(id) }
        _ = await gatekeeper.record(
            FHIRAuditEvent(
                interaction: "unknown", isWrite: false, isDenied: true, status: 403, resources: [],
                patients: ids.union([number] + request.patients().prefix(4)).sorted()), admission)
        return .failure(
            FHIRFailure(
                403, .forbidden,
                ids.isEmpty
                    ? "No Patient in this base has the token's NHS number as its only current one"
                    : "Several Patients in this base have the token's NHS number, so its record is withheld until they are merged"
            ))
    }
}
