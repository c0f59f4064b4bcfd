import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Threading

/// Compares the Patient in a message with PDS as it is now, so a correction there ends a warning.
extension ResourceStore {
    /// A slow PDS must not hold up the response to a cancellation, or a signature.
    private static let optionalLookupTimeMax: Duration = .seconds(1)

    /// - Parameter patient: from a lookup `withDetails`.
    package func patientWarning(
        ofOrder order: SealedResource, of prescription: Prescription, _ patient: ResolvedPatient
    ) -> EPSWarning? {
        warning(Self.patient(in: .object(order.unscreened.tree)), in: "the order", patient)?
            .waived(if: prescription.isPatientConfirmed)
    }

    /// For an order or a dispense notification.
    package func patientWarning(of message: PrescriptionMessage, _ patient: ResolvedPatient)
        -> EPSWarning?
    {
        let source: String = message.needsOrder ? "the notification" : "the order"
        return warning(Self.patient(in: message.body), in: source, patient)
    }

    package func patientWarnings(ofCancellation message: PrescriptionMessage) async -> [EPSWarning]
    {
        await lookUpAndCompare(message, "the cancellation")
    }

    /// For `$prepare`. Its warning tells something of the patient and leaves no write, so it is audited as a read.
    package func patientWarnings(ofUnsigned order: PrescriptionMessage) async -> [EPSWarning] {
        let found: [EPSWarning] = await lookUpAndCompare(order, "the order")
        if !found.isEmpty, let number = order.patient { cite(nhsNumber: number) }
        return found
    }

    private func lookUpAndCompare(_ message: PrescriptionMessage, _ source: String) async
        -> [EPSWarning]
    {
        guard let number = message.patient, let sent = Self.patient(in: message.body) else {
            return []
        }
        let patient: ResolvedPatient? = await withTaskGroup(of: ResolvedPatient?.self) { group in
            group.addTask { try? await read { try $0.relative(number, withDetails: true) } }
            group.addTask {
                await Ticker.sleep(atLeast: Self.optionalLookupTimeMax)
                return nil
            }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
        guard let patient else {
            let text = "The patient in \(source) was not compared with PDS, which did not respond"
            return [EPSWarning(nil, text)]
        }
        return warning(sent, in: source, patient).map { [$0] } ?? []
    }

    private func warning(_ sent: JSONValue?, in source: String, _ patient: ResolvedPatient)
        -> EPSWarning?
    {
        doubt(about: sent, as: patient).map {
            EPSWarning($0 == .mismatch ? .patientMismatch : nil, $0.text(about: source))
        }
    }

    /// An order has one as an entry. A notification may have one, also within a MedicationDispense.
    private static func patient(in message: JSONValue) -> JSONValue? {
        func isPatient(_ resource: JSONValue?) -> Bool {
            resource?.has("resourceType", equalTo: "Patient") == true
        }
        let entries: [JSONValue] = message.items("entry")
        return entries.first { isPatient($0["resource"]) }?["resource"]
            ?? entries.flatMap { $0["resource"]?.items("contained") ?? [] }.first(where: isPatient)
    }
}
