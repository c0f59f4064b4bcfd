import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore

extension TrackerAPI {
    /// A certificate can be revoked after the order, and the prescriber must be able to learn that nothing will be dispensed.
    func signatureWarnings(for prescriptions: [Prescription], _ store: ResourceStore) async throws
        -> [String]
    {
        guard settings.authorities != nil || !settings.isSandbox else { return [] }
        let now = store.milliseconds
        let open: [Prescription] = Self.unfinished(prescriptions, at: now)
        guard !open.isEmpty else { return [] }
        let orders: [StoredMessage?] = try await store.read { try Self.orders(of: open, in: $0) }
        return zip(open, orders).compactMap { prescription, order -> String? in
            let verdict: Result<[String], SignatureFault>? = order.flatMap {
                try? $0.signatureVerdict(for: prescription, settings, at: now, isCounted: false)
            }
            let subject = "The signature of \(prescription.id.text)"
            return switch verdict {
            case .success: nil
            case .failure(let fault):
                "\(subject) is invalid, so it cannot be released: \(fault.reason)"
            case nil: "\(subject) cannot be checked"
            }
        }
    }

    /// For the unfinished prescriptions of one patient, whose orders a search does not show.
    func patientWarnings(
        for prescriptions: [Prescription], of number: String, _ store: ResourceStore
    )
        async throws -> [String]
    {
        let open: [Prescription] = Self.unfinished(prescriptions, at: store.milliseconds)
        guard !open.isEmpty else { return [] }
        let (patient, orders) = try await store.read { view in
            (try view.patient(number, withDetails: true), try Self.orders(of: open, in: view))
        }
        return zip(open, orders).compactMap { prescription, order in
            order.flatMap { store.patientWarning(ofOrder: $0.resource, of: prescription, patient) }
                .map { "\(prescription.id.text): \($0.text)" }
        }
    }

    private static func unfinished(_ prescriptions: [Prescription], at now: Int64) -> [Prescription]
    {
        prescriptions.filter {
            let status = $0.currentIssue(at: now).status
            return status.isWaiting || status.isHeld
        }
    }

    /// nil for one that is missing or damaged.
    private static func orders(of prescriptions: [Prescription], in view: FacadeView) throws
        -> [StoredMessage?]
    {
        try prescriptions.map { each in
            do { return try StoredMessage(of: each.steps[0], in: view) } catch let
                error as SearchError where error.kind == .damaged
            {
                return nil
            }
        }
    }
}
