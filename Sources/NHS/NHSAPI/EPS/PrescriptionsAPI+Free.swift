import AccessModel
import FHIRDatabase
import FHIRServer
import NHSRecords
import NHSStore
import RecordModel

/// `$free`: who may take an issue from a pharmacy, and from which (docs/reference/eps.md, "Freeing a prescription").
extension PrescriptionsAPI {
    func free(_ call: Call, by grant: SMARTGrant, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        guard case .free(let isForced) = call.message.content, let id = call.message.prescription
        else { preconditionFailure("$free has read another kind of message") }
        store.noteWrite(about: "Task/\(id.taskID)")
        guard !grant.isAdministrator else { return try await submit(call, store) }
        guard !isForced else {
            throw ServiceError(
                .accessDenied,
                "force needs an administrator: the scope system/Patient.u, or write access to keyspace \(base)"
            )
        }
        let prescriber: OrganisationCode? = try await store.read {
            try StoredPrescription(id, in: $0)?.prescription.steps[0].sender
        }
        guard let prescriber else { throw Self.notFound(id, call.message) }
        let isOwn = grant.services.prescriptions.contains {
            if case .prescriber(let code) = $0 {
                OrganisationCode(code) == prescriber
            } else {
                false
            }
        }
        guard isOwn else {
            throw ServiceError(
                .accessDenied,
                "This request needs the scope or role spine/eps.prescriber for the organisation that ordered the prescription"
            )
        }
        return try await submit(call, store)
    }
}

extension SMARTGrant {
    /// As the record policy defines it, so a clinician's `user/` scope is not enough.
    var isAdministrator: Bool {
        isUnrestricted
            || RecordPolicy.Caller(self, .enforced, administers: true).kind == .administrator
    }
}

extension ResourceStore {
    /// Call it before the holder is compared, so that the outcome confirms no guess of an open pharmacy.
    func requireClosed(_ pharmacy: String) async throws {
        if directoryReader.exists, try await directory().directory.isClosed(pharmacy, at: now) {
            return
        }
        throw ServiceError(
            .invalidStateTransition,
            "\(pharmacy) is not closed in the directory of organisations. Ask it to return the prescription. If it cannot, an administrator can free it with force"
        )
    }

    /// For a caller who is told to contact the holder. It names no pharmacy, so it locates no patient.
    ///
    /// - Returns: nil unless the directory is available, and has one of them as closed.
    func closureNotice(of holders: [OrganisationCode]) async -> String? {
        guard !holders.isEmpty else { return nil }
        let directory: OrganisationDirectory = await directoryReader.forReport()
        guard holders.contains(where: { directory.isClosed($0, at: now) }) else { return nil }
        return
            "A pharmacy that holds the prescription has closed. The prescriber's practice or an administrator can free it with Task/$free"
    }
}
