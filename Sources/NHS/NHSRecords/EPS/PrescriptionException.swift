/// A reason why somebody must look at one issue of a prescription (docs/reference/eps-exceptions.md).
package struct PrescriptionException: Hashable, Sendable {
    /// In the order of a list.
    package enum Kind: String, CaseIterable, Sendable {
        case possibleDoubleSupply = "possible-double-supply"
        case cancelledWhileHeld = "cancelled-while-held"
        case suspendedWhileHeld = "suspended-while-held"
        case stranded
        case heldByClosedPharmacy = "held-by-closed-pharmacy"
        case uncollected
        case notNominated = "not-nominated"
        case irregularSupply = "irregular-supply"
        case patientConfirmed = "patient-confirmed"
    }

    package enum Cause: String, CaseIterable, Sendable {
        case nominationRemoved = "nomination-removed"
        case pharmacyClosed = "pharmacy-closed"
        case returned, freed, deceased, invalidated, damaged, expired, cancelled, blocked
        case recoveryHold = "recovery-hold"
        case partlySupplied = "partly-supplied"
        case suppliedAnyway = "supplied-anyway"
        case lateNotification = "late-notification"
        case noNomination = "no-nomination"
        case notDownloaded = "not-downloaded"
        case notDispensed = "not-dispensed"
        /// These need cluster level 6.
        case signature, withheld
        case patientMismatch = "patient-mismatch"
        case legalLimit = "legal-limit"
        case overSupply = "over-supply"
        case cancelledElsewhere = "cancelled-elsewhere"
    }

    package var kind: Kind
    package var cause: Cause
    /// From 1.
    package var issue: Int
    /// When the cause began, in milliseconds; nil if the prescription does not show that.
    package var since: Int64?
    /// The pharmacy that has the issue, or else the nominated one.
    package var pharmacy: OrganisationCode?
    /// The exception is also on that pharmacy's list.
    package var isWithPharmacy = false

    package init(
        _ kind: Kind, _ cause: Cause, issue: Int, since: Int64? = nil,
        pharmacy: OrganisationCode? = nil, isWithPharmacy: Bool = false
    ) {
        (self.kind, self.cause, self.issue, self.since) = (kind, cause, issue, since)
        (self.pharmacy, self.isWithPharmacy) = (pharmacy, isWithPharmacy)
    }

    /// What has happened, and what to do. It names no organisation, so it locates no patient.
    package var message: String {
        switch kind {
        case .cancelledWhileHeld where cause == .suppliedAnyway: "\(reason). \(advice)"
        case .possibleDoubleSupply, .cancelledWhileHeld, .suspendedWhileHeld:
            "\(reason). The pharmacy must supply nothing more before it has spoken to the prescriber"
        case .heldByClosedPharmacy:
            "The pharmacy that holds it has closed. Free it, so that another can dispense it"
        case .stranded, .uncollected, .notNominated: "\(reason). \(advice)"
        case .irregularSupply:
            "A pharmacy has reported a supply that breaks a rule. \(reason). Contact the pharmacy and the patient"
        case .patientConfirmed:
            "\(reason), and the prescriber has confirmed the patient. Have PDS corrected, or cancel the order"
        }
    }

    private var reason: String {
        switch cause {
        case .nominationRemoved: "The patient's nomination has been removed, so no pharmacy gets it"
        case .pharmacyClosed: "The nominated pharmacy has closed"
        case .returned: "A pharmacy has returned it, and no other gets it"
        case .freed: "It has been freed from a pharmacy, and no other gets it"
        case .deceased: Prescription.Suspension.deceased.cause
        case .invalidated: Prescription.Suspension.invalidated.cause
        case .recoveryHold: "It or its patient's record is held after a recovery"
        case .damaged: "Its stored records are damaged or have been deleted"
        case .expired: "It has expired, and nothing was supplied"
        case .cancelled: "The prescriber has cancelled an item that a pharmacy holds"
        case .suppliedAnyway: "A pharmacy has reported a supply of an item after its cancellation"
        case .blocked: "A repeat issue cannot open until a notification finishes the one before it"
        case .partlySupplied: "It was freed from a pharmacy that had supplied only a part"
        case .lateNotification:
            "A pharmacy reported a supply after it was freed, so the patient may be supplied twice"
        case .noNomination: "It was ordered without a pharmacy"
        case .notDownloaded: "It is overdue, and no pharmacy has downloaded it"
        case .notDispensed: "It is overdue, and the pharmacy that holds it has reported no supply"
        case .signature: "The order's signature cannot be verified"
        case .patientMismatch: "The patient's details do not match PDS"
        case .legalLimit: "An item is past its legal validity, or must not be repeated"
        case .withheld:
            "A release has left out an item that is past its legal validity, or must not be repeated"
        case .overSupply: "The quantity is more than was ordered"
        case .cancelledElsewhere: "Another organisation has cancelled an item"
        }
    }

    private var advice: String {
        switch cause {
        case .nominationRemoved, .pharmacyClosed, .returned, .freed, .noNomination:
            "Give the patient the prescription's ID, with which any pharmacy can release it"
        case .deceased, .invalidated: "Cancel it, or have PDS corrected"
        case .recoveryHold, .damaged:
            "It cannot be released until an operator has acted. Check whether the patient can wait"
        case .signature, .legalLimit: "Cancel it, and prescribe again what the patient still needs"
        case .patientMismatch:
            "It cannot be released. Have PDS corrected, or cancel it and prescribe again"
        case .expired, .partlySupplied, .withheld, .cancelledElsewhere:
            "Prescribe again what the patient still needs"
        case .suppliedAnyway: "Contact the patient, who may be taking it"
        case .notDownloaded, .notDispensed, .blocked, .cancelled, .lateNotification, .overSupply:
            "Check whether the patient has the medicine"
        }
    }
}
