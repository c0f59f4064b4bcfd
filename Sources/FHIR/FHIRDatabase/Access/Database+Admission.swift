import AccessModel
import FHIRSearch
import NIOCore

extension Database {
    /// The base for the caller of a request.
    ///
    /// - Parameter findsPatient: replace a token's NHS number with the id of the Patient that has it.
    package func admitting(
        _ request: FHIRAdmissionRequest, through gatekeeper: any FHIRGatekeeper, findsPatient: Bool
    ) async throws(FHIRFailure) -> Database {
        let decision: Result<FHIRAdmission, FHIRDenial> =
            if let known = gatekeeper.admitAtOnce(request) { known } else {
                await gatekeeper.admit(request)
            }
        var admission: FHIRAdmission = try Self.admission(decision, of: request)
        if findsPatient, admission.grant.namesPatientByNumber, let number = admission.grant.patient,
            admission.grant.scopes.contains(where: { $0.context == .patient })
        {
            let caller = FHIRCaller(
                peer: request.peer, requestID: request.requestID, admission: admission)
            let found = await caller.run { [admission] in
                await patient(numbered: number, request, admission, gatekeeper)
            }
            admission.grant.identifyPatient(as: try found.get())
        }
        var access: FHIRAccess = self.access(of: admission, to: request)
        let reason = admission.grant.isUnrestricted ? nil : request.emergencyReason
        if let reason {
            do { try Self.checkEmergency(reason, access) } catch {
                let denial = FHIRAuditEvent(
                    interaction: "emergency", isWrite: false, isDenied: true,
                    outcome: .failed(error.kind),
                    resources: [], patients: request.patients())
                await FHIRCaller(
                    peer: request.peer, requestID: request.requestID, admission: admission
                ).run { [admission] in
                    _ = await gatekeeper.record(denial, admission)
                }
                throw error
            }
            access.policy.rights.insert(.restricted)
            settings.metrics.emergencyRequests.add()
        }
        return acting(for: access, admission, through: gatekeeper, emergencyReason: reason)
    }

    /// `admitting` without `findsPatient`, for a request that need not wait.
    ///
    /// - Returns: nil if `admitting` must be called.
    package func admittingAtOnce(_ request: FHIRAdmissionRequest) throws(FHIRFailure) -> Database? {
        guard let gatekeeper = settings.gatekeeper else { return self }
        guard request.emergencyReason == nil, let decision = gatekeeper.admitAtOnce(request) else {
            return nil
        }
        let admission: FHIRAdmission = try Self.admission(decision, of: request)
        return acting(
            for: access(of: admission, to: request), admission, through: gatekeeper,
            emergencyReason: nil)
    }

    private static func admission(
        _ decision: consuming Result<FHIRAdmission, FHIRDenial>, of request: FHIRAdmissionRequest
    ) throws(FHIRFailure) -> FHIRAdmission {
        switch decision {
        case .success(var admission):
            if request.statesOverride { admission.auditsWrites = true }
            return admission
        case .failure(let denial):
            throw FHIRFailure(denial, hasCredentials: request.authorization != nil)
        }
    }

    private func access(of admission: FHIRAdmission, to request: FHIRAdmissionRequest) -> FHIRAccess
    {
        var access = FHIRAccess(grant: admission.grant, actor: admission.actor)
        access.policy = RecordPolicy.Caller(
            admission.grant, admission.policy, administers: !request.isConsole)
        access.keyspace = admission.isClusterUser ? settings.mount : nil
        return access
    }

    private func acting(
        for access: FHIRAccess, _ admission: FHIRAdmission,
        through gatekeeper: any FHIRGatekeeper, emergencyReason: String?
    ) -> Database {
        var admission: FHIRAdmission = admission
        // An override is audited even in a base that is not.
        if !access.policy.rights.isEmpty {
            admission.auditsReads = true
            admission.auditsWrites = true
        }
        return acting(
            for: access,
            audit: RequestAudit(
                gatekeeper, admission, on: self, policy: policy(for: access),
                emergencyReason: emergencyReason))
    }

    private static func checkEmergency(_ reason: String, _ access: FHIRAccess) throws(FHIRFailure) {
        guard access.grant.services.rights.contains(.emergency), access.policy.kind != .patient
        else {
            throw .insufficientScope(
                "X-Emergency-Reason needs the scope or role spine/emergency, which a patient's app cannot use"
            )
        }
        guard reason.utf8.count <= 200, reason.count(where: \.isLetter) >= 2 else {
            throw FHIRFailure(
                .invalidRequest, .value,
                "X-Emergency-Reason must state the reason, in 2 letters to 200 bytes")
        }
    }

    /// It is looked up for each request, so that the correction of a wrong number ends the access at once.
    private func patient(
        numbered number: String, _ request: FHIRAdmissionRequest, _ admission: FHIRAdmission,
        _ gatekeeper: any FHIRGatekeeper
    ) async -> Result<String, FHIRFailure> {
        let (ids, isInvalidated): (Set<String>, Bool)
        do {
            (ids, isInvalidated) = try await acting(for: .server(.patientLookup)).withView {
                let ids: Set<String> = try $0.patientRecords.patients(ofToken: number)
                return (ids, try ids.isEmpty && $0.patientRecords.isInvalidated(number))
            }
        } catch { return .failure(error) }
        if ids.count == 1, let id = ids.first { return .success(id) }
        _ = await gatekeeper.record(
            FHIRAuditEvent(
                interaction: "unknown", isWrite: false, isDenied: true, outcome: .failed(.denied),
                resources: [],
                patients: ids.union([number] + request.patients().prefix(4)).sorted()), admission)
        return .failure(
            FHIRFailure(
                .denied, .forbidden,
                isInvalidated
                    ? "The token's NHS number has been invalidated, so the records under it may be another person's and are withheld. Sign in with the current number"
                    : ids.isEmpty
                        ? "No Patient in this base has the token's NHS number as its only current one"
                        : "Several Patients in this base have the token's NHS number, so its record is withheld until they are merged"
            ))
    }
}
