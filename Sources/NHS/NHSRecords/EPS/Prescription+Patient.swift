import FHIRSearch

/// How the patient's record in PDS affects a prescription. An identity is nil if PDS does not hold the number.
extension Prescription {
    /// Why nothing can be ordered or released. It is not stored as a status, so a correction in PDS ends it.
    package enum Suspension: String, Sendable {
        case deceased, invalidated
        /// A recovery has undone one of those.
        case held

        package init?(_ patient: PatientIdentity?) {
            guard let patient,
                patient.isInvalidated || patient.isDead
                    || !patient.held.isDisjoint(with: [.death, .invalidation])
            else { return nil }
            self = patient.isInvalidated ? .invalidated : patient.isDead ? .deceased : .held
        }

        var cause: String {
            switch self {
            case .deceased: "PDS records the patient as dead"
            case .invalidated: "PDS has invalidated the patient's NHS number"
            case .held:
                "The patient's record is held after a recovery, which undid a death or an invalidation"
            }
        }

        package var error: ServiceError {
            if self == .held {
                return ServiceError(
                    .held,
                    "\(cause), so nothing can be ordered or released. An operator must replay that change, or clear the hold"
                )
            }
            return ServiceError(
                self == .deceased ? .patientDeceased : .invalidated,
                "\(cause), so nothing can be ordered or released. Check the patient in PDS",
                status: 400)
        }
    }

    /// Whether PDS has the prescription's nomination, or neither has one.
    package func hasNomination(of identity: PatientIdentity?) -> Bool {
        nominated == identity?.nominatedPharmacy
    }

    /// The prescription with the patient's present nomination; nil if it needs no change.
    package func renominated(for identity: PatientIdentity?, at now: Int64) -> Prescription? {
        guard followsNomination, let identity, !identity.isInvalidated,
            identity.nominatedPharmacy != nominated, now < validity.upperBound,
            // A merge into a record without a nomination does not show that the patient has left the pharmacy.
            identity.nominatedPharmacy != nil || identity.current == patient,
            // Until its claim, a withdrawal and a return can put an issue back in the queue.
            (1...issueCount).contains(where: {
                ![.claimed, .noClaim, .cancelled].contains(issue($0, at: now).status)
            })
        else { return nil }
        var next = self
        next.nominated = identity.nominatedPharmacy
        return next
    }

    /// Whether the message has the prescription's NHS number, or one that is merged with it.
    package func isOf(_ message: PrescriptionMessage, _ identity: PatientIdentity?) -> Bool {
        message.patient.map { $0 == patient || identity?.ids.contains($0) == true } ?? false
    }

    func isOfPatient(_ received: Received) -> Bool { isOf(received.message, received.identity) }

    /// The order did not match PDS, and its prescriber has overridden that.
    package var isPatientConfirmed: Bool { steps[0].cause == .patientMismatch }

    package mutating func confirmPatient() {
        steps[0].reason = PrescriptionException.Cause.patientMismatch.rawValue
    }
}
