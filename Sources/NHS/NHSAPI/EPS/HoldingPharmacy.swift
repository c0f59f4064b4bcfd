import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

/// The pharmacy that has a prescription, for a refusal that tells the caller how to reach it.
///
/// A pharmacy's address helps to locate a patient. The details come from the stored release, and are not audited as a read.
struct HoldingPharmacy: Sendable {
    private let release: JSONValue

    /// The pharmacy that a cancellation concerns; nil if there is none, or the caller may not know it.
    ///
    /// - Parameter now: in milliseconds.
    init?(
        concernedBy cancellation: PrescriptionMessage, of present: Prescription, _ receipt: Receipt,
        at now: Int64, in view: FacadeView, _ store: ResourceStore
    ) throws {
        // A restricted patient's own prescriber still needs it.
        if cancellation.organisation != present.steps[0].organisation,
            !store.mayLocate(try view.patient(present.patient))
        {
            return nil
        }
        let then = try present.after(request: receipt.name, digest: receipt.digest)
        guard
            let holder = (then ?? present).holder(
                concernedBy: cancellation, at: then?.steps.last?.time ?? now),
            let release = try Self.release(of: holder, in: view)
        else { return nil }
        self.release = release
    }

    /// Adds the pharmacist and the pharmacy to a refused cancellation.
    func added(to refusal: JSONValue, requestID: String) -> JSONValue {
        PrescriptionResponses.namingDispenser(from: release, in: refusal, requestID: requestID)
    }

    /// Adds the pharmacy to the OperationOutcome of another pharmacy's release.
    ///
    /// - Parameter holder: the step in which it got the prescription; nil leaves the outcome as it is.
    /// - Returns: nil if the caller may not know the pharmacy. The outcome's own text names it too.
    static func naming(
        _ holder: Prescription.Step?, in outcome: JSONValue, about patient: ResolvedPatient,
        _ store: ResourceStore
    ) async throws -> JSONValue? {
        guard store.mayLocate(patient) else { return nil }
        guard let holder else { return outcome }
        let message = try await store.read { try release(of: holder, in: $0) }
        return PrescriptionResponses.naming(holder.organisation, from: message, in: outcome)
    }

    private static func release(of holder: Prescription.Step, in view: FacadeView) throws
        -> JSONValue?
    {
        try StoredMessage(of: holder, in: view).map { .object($0.resource.unscreened.tree) }
    }
}
