import FHIRSearch
import FHIRServer
import NHSRecords
import NHSStore

extension TrackerAPI {
    /// The patient and the orders that a search needs beside the Tasks, from one view.
    struct PatientOrders: Sendable {
        let patient: ResolvedPatient
        /// An order is nil if it is missing or damaged.
        let unfinished: [(prescription: Prescription, order: StoredMessage?)]
        let newest: StoredMessage?
    }

    private var checksSignatures: Bool { settings.authorities != nil || !settings.isSandbox }

    /// - Parameter found: may include the prescriptions of a number that PDS has not merged with this one.
    func orders(of number: String, among found: [Prescription], at now: Int64, in view: FacadeView)
        throws -> PatientOrders
    {
        let patient: ResolvedPatient = try view.patient(
            number, withDetails: found.contains { Self.isUnfinished($0, at: now) })
        let numbers: [String] = patient.identity?.ids ?? [number]
        let own: [Prescription] = found.filter { numbers.contains($0.patient) }
        var unfinished: [(prescription: Prescription, order: StoredMessage?)] = []
        if patient.identity != nil || checksSignatures {
            for each in own where Self.isUnfinished(each, at: now) {
                unfinished.append((each, try StoredMessage.intact(of: each.steps[0], in: view)))
            }
        }
        var newest: StoredMessage?
        if let last = own.max(by: { $0.steps[0].time < $1.steps[0].time }) {
            newest = unfinished.first(where: { $0.prescription.id == last.id })?.order
            if newest == nil { newest = try StoredMessage(of: last.steps[0], in: view) }
        }
        return PatientOrders(patient: patient, unfinished: unfinished, newest: newest)
    }

    /// A certificate can be revoked after the order, and the prescriber must be able to learn that nothing will be dispensed.
    func signatureWarning(for prescription: Prescription, _ order: StoredMessage?, at now: Int64)
        -> String?
    {
        guard checksSignatures, Self.isUnfinished(prescription, at: now) else { return nil }
        let verdict: Result<[String], SignatureFault>? = order.flatMap {
            try? $0.signatureVerdict(for: prescription, settings, at: now, isCounted: false)
        }
        switch verdict {
        case .success: return nil
        case .failure(let fault):
            return
                "The signature of \(prescription.id.text) is invalid, so it cannot be released: \(fault.reason)"
        case nil: return "The signature of \(prescription.id.text) cannot be checked"
        }
    }

    private static func isUnfinished(_ prescription: Prescription, at now: Int64) -> Bool {
        let status = prescription.currentIssue(at: now).status
        return status.isWaiting || status.isHeld
    }
}
