import FHIRCore
import JSON

/// The time after a restore in which a prescription may lack steps that no backup has. Times are in milliseconds.
package struct RecoveryWindow: Sendable {
    private static let hour: Int64 = 3_600_000

    private let restored: Int64
    private let end: Int64

    package init(restoredAt restored: Int64, hours: Int) {
        (self.restored, end) = (restored, restored + Int64(hours) * Self.hour)
    }

    private func covers(_ prescription: Prescription, at time: Int64) -> Bool {
        prescription.steps[0].time <= restored && restored <= time && time < end
    }

    /// An order that was signed before the restore and arrives after it may have been lost together with its supply.
    private func mayBeResent(_ order: JSONValue, at time: Int64) -> Bool {
        guard restored <= time, time < end else { return false }
        return order.items("entry").flatMap { $0["resource"]?.items("signature") ?? [] }.contains {
            let signed = $0["when"]?.string.flatMap { DateInterval($0, zone: .utc) }
            return signed.map { $0.lower / 1_000 <= restored } ?? true
        }
    }

    /// Tells a pharmacy whose resent supply is refused that the patient may get a second one.
    package func explaining(
        _ refusal: ServiceError, of received: Prescription.Received, for stored: Prescription
    ) -> ServiceError {
        switch received.message.content {
        case .dispense, .claim: break
        default: return refusal
        }
        guard covers(stored, at: received.time) else { return refusal }
        return ServiceError(
            refusal.code,
            "\(refusal.diagnostics). EPS was restored from a backup or a copy. If you have supplied it, the patient may be supplied twice: contact the other pharmacy or the prescriber now"
        )
    }

    /// - Parameter prescription: as a release left it.
    package func warning(for prescription: Prescription, order: JSONValue) -> String? {
        guard let step = prescription.steps.last,
            covers(prescription, at: step.time) || mayBeResent(order, at: step.time)
        else { return nil }
        let (from, until) = (
            EPSTerms.instant(restored).string ?? "", EPSTerms.instant(end).string ?? ""
        )
        return
            "EPS was restored from a backup or a copy at \(from), so an earlier supply or cancellation may be missing. "
            + "Check with the patient or prescriber before supplying. This warning ends at \(until)"
    }

    package static func tagged(_ order: JSONValue, with warning: String) -> JSONValue {
        let tag: JSONValue = [
            "system": "urn:spine:recovery", "code": "unconfirmed", "display": .string(warning),
        ]
        return order.with("meta", (order["meta"] ?? [:]).with("tag", [tag]))
    }

    /// False if `addingLostSteps` would add nothing at this time or later, whenever the restore was.
    package static func mayAddSteps(
        to stored: Prescription, before message: PrescriptionMessage, at time: Int64
    ) -> Bool {
        guard let number = stored.issueNumber(in: message),
            (1...stored.issueCount).contains(number)
        else { return true }
        let status: LifeCycle.Status = stored.issue(number, at: time).status
        return status.isWaiting || status.isHeld && message.isClaim
    }

    /// Adds the lost steps that a resent notification or claim implies: the release, and for a claim the supply. They
    /// pass the ordinary rules, so an issue that another pharmacy has stays with that one.
    package func addingLostSteps(
        to stored: Prescription, before received: Prescription.Received
    ) throws(ServiceError) -> Prescription {
        var claim: PrescriptionMessage.Claim?
        switch received.message.content {
        case .dispense(_, replaces: nil): break
        case .claim(let sent) where sent.replaces == nil: claim = sent
        default: return stored
        }
        guard covers(stored, at: received.time),
            let number = stored.issueNumber(in: received.message),
            (1...stored.issueCount).contains(number),
            // The pharmacy's release is known, and its notification is a late one.
            claim != nil || stored.freeing(of: number, from: received.message.organisation) == nil
        else { return stored }
        var prescription = stored
        func imply(_ content: PrescriptionMessage.Content, _ name: String) throws(ServiceError) {
            var lost = received
            // The supply has happened, whatever PDS says now.
            (lost.message.content, lost.identity) = (content, nil)
            lost.request.key += "-\(name)"
            try prescription.apply(lost)
        }
        let issue = stored.issue(number, at: received.time)
        let isWaiting = issue.status == .toBeDispensed
        if isWaiting { try imply(.release, "release") }
        let wasHeld = issue.status.isHeld && stored.holder(of: number)?.time ?? .max <= restored
        guard let claim, isWaiting || wasHeld else { return prescription }
        let isSupplied = claim.status != .notDispensed
        let items = zip(stored.items, issue.items).filter { $1.isOpen }.map {
            item, _ -> (id: String, status: LifeCycle.ItemStatus) in
            let isClaimed = claim.items.isEmpty || claim.items.contains(item.id)
            return (item.id, isSupplied && isClaimed ? .dispensed : .notDispensed)
        }
        let supply = PrescriptionMessage.Dispense(
            event: isSupplied ? .dispenseAll : .dispenseNone, items: items)
        try imply(.dispense(supply, replaces: nil), "dispense")
        return prescription
    }
}
