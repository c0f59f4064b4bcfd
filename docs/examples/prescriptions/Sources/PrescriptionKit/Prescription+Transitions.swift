/// The state machine. It does no I/O, so a transaction can run it again after a conflict.
extension Prescription {
    /// The state after a message.
    ///
    /// - Parameter current: nil if the prescription has not been ordered.
    static func applying(_ message: Message, to current: Prescription?) throws(Refusal)
        -> Prescription
    {
        guard var next = current else {
            guard case .order(let items, let nominated) = message.action,
                let patient = message.patient
            else { throw .unknownPrescription }
            return Prescription(
                id: message.prescriptionID, patient: patient, prescriber: message.sender,
                nominated: nominated, items: items)
        }
        try next.apply(message)
        return next
    }

    private mutating func apply(_ message: Message) throws(Refusal) {
        if let named = message.patient, named != patient { throw .wrongPatient }
        if message.kind == .cancel, message.sender != prescriber { throw .notPrescriber }
        if message.kind != .order, let holder, holder != message.sender { throw .held(by: holder) }

        switch (status, message.action) {
        case (_, .order): throw .alreadyOrdered
        case (.toBeDispensed, .cancel(let ids)):
            for id in ids { items[try openItem(id)].isCancelled = true }
        case (.toBeDispensed, .release): holder = message.sender
        case (.withDispenser, .return): holder = nil
        case (.withDispenser, .dispense(let outcomes)), (.partlyDispensed, .dispense(let outcomes)):
            for id in outcomes.keys.sorted() { _ = try openItem(id) }
            guard dispenses.count < Self.dispensesMax else { throw .tooManyDispenses }
            dispenses.append(Dispense(messageID: message.id, outcomes: outcomes))
        case (.partlyDispensed, .withdraw(let id)), (.dispensed, .withdraw(let id)):
            guard dispenses.last?.messageID == id else { throw .notLatestDispense }
            dispenses.removeLast()
        case (.dispensed, .claim): isClaimed = true
        default: throw .illegal(message.kind, in: status)
        }
    }

    private func openItem(_ id: String) throws(Refusal) -> Int {
        guard let index = items.firstIndex(where: { $0.id == id }) else { throw .unknownItem(id) }
        guard isOpen(items[index]) else { throw .closedItem(id) }
        return index
    }
}
