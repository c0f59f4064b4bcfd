import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

/// The stored Bundle of one step of a prescription, with the rules that need its unscreened content.
struct StoredMessage: Sendable {
    let resource: SealedResource

    private var content: JSONValue { .object(resource.unscreened.tree) }

    /// nil if it has been deleted.
    init?(of step: Prescription.Step, in view: FacadeView) throws {
        guard let request = step.request,
            let resource = try view.resource(KeptResource.key("Bundle", request.bundle))
        else { return nil }
        self.resource = resource
    }
}

// MARK: - An order

extension StoredMessage {
    /// Applies the rules that `eps-refuse` names to a prescription's last step.
    func enforce(_ settings: EPSSettings, on prescription: inout Prescription, zone: LocalZone)
        throws(ServiceError)
    {
        try prescription.enforce(settings.refused, order: content, zone: zone)
    }

    func scheduling(_ prescription: Prescription, zone: LocalZone) -> Prescription {
        prescription.scheduled(by: content, zone: zone)
    }

    func warnings(for prescription: Prescription, zone: LocalZone) -> [EPSWarning] {
        prescription.warnings(order: content, zone: zone)
    }

    func warning(for prescription: Prescription, in window: RecoveryWindow) -> String? {
        window.warning(for: prescription, order: content)
    }

    /// - Parameter now: in milliseconds.
    func signatureVerdict(
        for prescription: Prescription, _ settings: EPSSettings, at now: Int64,
        isCounted: Bool = true
    ) throws(ServiceError) -> Result<[String], SignatureFault> {
        try settings.verdict(
            on: content, received: prescription.steps[0].time, now, isCounted: isCounted)
    }

    /// The warnings about a new message.
    ///
    /// - Parameter earlier: the notifications of partial supplies.
    static func warnings(
        of message: PrescriptionMessage, for prescription: Prescription, order: StoredMessage?,
        earlier: [StoredMessage], zone: LocalZone
    ) -> [EPSWarning] {
        prescription.warnings(
            of: message, order: order?.content, earlier: earlier.map(\.content), zone: zone)
    }
}
