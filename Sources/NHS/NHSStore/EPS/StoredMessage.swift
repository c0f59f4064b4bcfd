import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

/// The stored Bundle of one step of a prescription, with the rules that need its unscreened content.
package struct StoredMessage: Sendable {
    package let resource: SealedResource

    private var content: JSONValue { .object(resource.unscreened.tree) }

    /// nil if it has been deleted.
    package init?(of step: Prescription.Step, in view: FacadeView) throws {
        guard let request = step.request,
            let resource = try view.resource(KeptResource.key("Bundle", request.bundle))
        else { return nil }
        self.resource = resource
    }

    /// nil if it has been deleted, or is damaged.
    package static func intact(of step: Prescription.Step, in view: FacadeView) throws
        -> StoredMessage?
    {
        do { return try StoredMessage(of: step, in: view) } catch let error as SearchError
            where error.kind == .damaged
        {
            return nil
        }
    }
}

// MARK: - An order

extension StoredMessage {
    /// Applies the rules that `eps-refuse` names to a prescription's last step.
    package func enforce(
        _ refused: Set<String>, on prescription: inout Prescription, law: SupplyLaw
    )
        throws(ServiceError)
    {
        try prescription.enforce(refused, order: content, law: law)
    }

    package func breaksLimit(
        among refused: Set<String>, _ prescription: Prescription, at now: Int64, law: SupplyLaw
    ) -> Bool {
        prescription.breaksLimit(among: refused, order: content, at: now, law: law)
    }

    package func scheduling(_ prescription: Prescription, zone: LocalZone) -> Prescription {
        prescription.scheduled(by: content, zone: zone)
    }

    package func warnings(for prescription: Prescription, law: SupplyLaw) -> [EPSWarning] {
        prescription.warnings(order: content, law: law)
    }

    package func warning(for prescription: Prescription, in window: RecoveryWindow) -> String? {
        window.warning(for: prescription, order: content)
    }

    package var unverified: UnverifiedOrder { UnverifiedOrder(content) }

    /// The warnings about a new message.
    ///
    /// - Parameter earlier: the notifications of partial supplies.
    package static func warnings(
        of message: PrescriptionMessage, for prescription: Prescription, order: StoredMessage?,
        earlier: [StoredMessage], law: SupplyLaw
    ) -> [EPSWarning] {
        prescription.warnings(
            of: message, order: order?.content, earlier: earlier.map(\.content), law: law)
    }
}
