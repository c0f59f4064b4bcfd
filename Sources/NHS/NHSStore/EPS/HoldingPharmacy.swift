import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Sealing

/// The pharmacy that has a prescription, for a response that tells the caller how to reach it.
///
/// A pharmacy helps to locate a patient, so only this type turns its code into text, for a caller who may know it.
package struct HoldingPharmacy: Sendable {
    /// The step in which it got the prescription.
    package let holder: Prescription.Step?
    /// About further pharmacies, since a response can name only one.
    package let warnings: [EPSWarning]
    /// The message with its address and pharmacist.
    private let release: JSONValue?

    /// The pharmacy that a cancellation concerns; nil if there is none, or the caller may not know it.
    ///
    /// A pharmacy may not read its exceptions in time, so the prescriber must contact one that can still supply the item.
    /// Only such a pharmacy of a restricted patient is named, and only to the practice that ordered the item. That
    /// practice learns of another's cancellation from its own list.
    ///
    /// - Parameter time: in milliseconds.
    package init?(
        concernedBy cancellation: PrescriptionMessage, of prescription: Prescription,
        at time: Int64,
        task: SealedResource, _ store: ResourceStore
    ) async {
        let concerned: Prescription.Step? = prescription.holder(concernedBy: cancellation, at: time)
        let suppliers: [Prescription.Step] = prescription.suppliers(concernedBy: cancellation)
        guard concerned != nil || !suppliers.isEmpty else { return nil }
        // The cancellation has been recorded, so a failed read only leaves out details.
        let patient: ResolvedPatient = (try? await store.patient(prescription.patient)) ?? .unknown
        let isOwn: Bool =
            OrganisationCode(cancellation.organisation) == prescription.steps[0].sender
        guard store.discloseLocation(of: patient, from: task, isNeeded: isOwn && !suppliers.isEmpty)
        else { return nil }
        var details: StoredMessage?
        if let concerned {
            details = try? await store.read { try StoredMessage(of: concerned, in: $0) }
        }
        holder = concerned
        release = details.map { .object($0.resource.unscreened.tree) }
        warnings = suppliers.dropFirst().map {
            EPSWarning(
                nil,
                "\($0.sender.text.unscreened) holds the item in issue \($0.issue). Contact it too")
        }
    }

    /// Adds the pharmacist and the pharmacy to a refused cancellation.
    package func added(to refusal: JSONValue, requestID: String) -> JSONValue {
        guard let release else { return refusal }
        return PrescriptionResponses.namingDispenser(
            from: release, in: refusal, requestID: requestID)
    }

    /// A refusal because another pharmacy has the prescription, with the text for this caller.
    package static func screened(
        _ error: ServiceError, about patient: ResolvedPatient, _ store: ResourceStore
    )
        -> ServiceError
    {
        guard let pharmacy = error.pharmacy else { return error }
        return ServiceError(
            error.code,
            store.mayLocate(patient)
                ? "The prescription was released to \(pharmacy.text.unscreened)"
                : "\(error.diagnostics). It is not named, because the patient's record is restricted"
        )
    }

    /// Adds the pharmacy to the OperationOutcome of another pharmacy's release, if the caller may know it.
    ///
    /// - Parameter holder: the step in which it got the prescription; nil leaves the outcome as it is.
    package static func naming(
        _ holder: Prescription.Step?, in outcome: JSONValue, about patient: ResolvedPatient,
        _ store: ResourceStore
    ) async throws -> JSONValue {
        guard let holder, store.mayLocate(patient) else { return outcome }
        let message: JSONValue? = try await store.read { view in
            try StoredMessage(of: holder, in: view).map { .object($0.resource.unscreened.tree) }
        }
        return PrescriptionResponses.naming(
            holder.sender.text.unscreened, from: message, in: outcome)
    }
}
