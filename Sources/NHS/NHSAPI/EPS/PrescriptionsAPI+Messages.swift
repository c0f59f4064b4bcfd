import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import RecordModel

extension PrescriptionsAPI {
    /// Applies a message that names its prescription. If another message commits first, this one is decided again.
    func process(_ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ store: ResourceStore)
        async throws
        -> FacadeResponse
    {
        let message: PrescriptionMessage = call.message
        if !message.isFreeing { store.warnOfSender(of: message) }
        if let accepted = try await acceptWithoutRound(call, id, receipt, store) { return accepted }
        return try await store.transact { () -> FacadeResponse? in
            let read = try await PrescriptionRead(id, for: message, store)
            if let hold = read.hold {
                store.noteWrite(about: "Task/\(id.taskID)")
                throw hold
            }
            guard let stored = read.stored else {
                if case .cancel = message.content {
                    return try await keepEarly(call, id, receipt, read, store)
                }
                return try await create(call, id, receipt, read, store)
            }
            let prescription = stored.prescription
            if message.needsOrder, read.order == nil { throw StoredPrescription.orderMissing(id) }
            if let earlier = try prescription.after(request: receipt.name, digest: receipt.digest) {
                // The first attempt may have ended just after its commit.
                if case .order = message.content {
                    try await confirmNomination(of: prescription, read, store)
                }
                if message.isFreeing { try await follow(afterFreeing: prescription, store) }
                let review = try await MessageReview(call, earlier, read, store)
                if case .order = message.content {
                    return response(review, to: prescription, store)
                }
                guard let (outcome, time) = review.cancellation else { return review.response() }
                return await response(review, outcome, at: time, message, prescription, store)
            }
            return try await advance(stored, call, receipt, read, store)
        }
    }

    /// nil unless the message has been committed. This replica may be behind, so it decides no refusal or repetition.
    private func acceptWithoutRound(
        _ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ store: ResourceStore
    ) async throws -> FacadeResponse? {
        do {
            guard let read = try await PrescriptionRead.local(id, for: call.message, store),
                let stored = read.stored,
                try stored.prescription.after(request: receipt.name, digest: receipt.digest) == nil
            else { return nil }
            return try await advance(stored, call, receipt, read, store)
        } catch is ServiceError {
            return nil
        }
    }

    /// nil if the prescription or its patient has changed since the read.
    private func advance(
        _ stored: StoredPrescription, _ call: Call, _ receipt: Receipt, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) async throws -> FacadeResponse? {
        if case .free(isForced: false) = call.message.content {
            try await store.requireClosed(call.message.organisation)
        }
        var next = stored.prescription
        let received = call.received(
            receipt, at: store.milliseconds, for: next.patient, read.identity, store)
        var outcome: LifeCycle.Cancellation?
        do throws(ServiceError) {
            if let window = read.window(of: call) {
                next = try window.addingLostSteps(to: next, before: received)
            }
            outcome = try next.apply(received)
        } catch {
            guard error.code == .withAnotherDispenser, read.unconfirmed.isEmpty else { throw error }
            return try await refusal(
                error, received, next, read.patient, read.window(of: call), store)
        }
        if case .claim = call.message.content,
            next.steps.dropFirst(stored.prescription.steps.count).first?.kind == .release
        {
            try await checkLostRelease(of: next, call, store)
        }
        let (done, review): (Prescription?, MessageReview)
        do {
            if let order = read.order {
                try order.enforce(call.settings.refused, on: &next, law: store.law)
                next = order.scheduling(next, zone: store.zone)
            }
            done = try next.after(request: receipt.name, digest: receipt.digest)
            review = try await MessageReview(call, done ?? next, read, store)
            try review.enforce()
        } catch let refusal as ServiceError where refusal.status != 503 {
            if case .release = call.message.content { await store.listRefused([next.id]) }
            throw refusal
        }
        if let outcome, done == nil {
            return await response(review, outcome, at: received.time, call.message, next, store)
        }
        if review.failsRelease {
            await store.listRefused([next.id])
            return review.response()
        }
        if let breach = review.breach, let done {
            next.noteBreach(breach, inStep: done.steps.count - 1)
        }
        guard
            try await StoredPrescription.commit(
                next, after: received, replacing: stored, requiring: read.unconfirmed, to: store)
        else { return nil }
        if call.message.isFreeing { try await follow(afterFreeing: next, store) }
        guard let last = review.cancellation else { return review.response() }
        return await response(review, last.outcome, at: last.time, call.message, next, store)
    }

    /// To a cancellation.
    private func response(
        _ review: MessageReview, _ outcome: LifeCycle.Cancellation, at time: Int64,
        _ message: PrescriptionMessage, _ prescription: Prescription, _ store: ResourceStore
    ) async -> FacadeResponse {
        var response = await review.response(outcome, at: time)
        let suppliers = prescription.suppliers(concernedBy: message).map(\.sender)
        if let notice = await store.closureNotice(of: suppliers) {
            response.body = store.warned(response.body, [EPSWarning(nil, notice)])
        }
        return response
    }

    /// To an order.
    private func response(
        _ review: MessageReview, to prescription: Prescription, _ store: ResourceStore
    ) -> FacadeResponse {
        var response = review.response()
        response.body = store.warned(response.body, prescription.warningsOfEarlyCancellations)
        return response
    }

    /// The patient may have nominated another pharmacy already, whose downloads have passed that change.
    private func follow(afterFreeing freed: Prescription, _ store: ResourceStore) async throws {
        if freed.followsNomination { try await NominationFollower(store: store).follow(freed.id) }
    }

    /// Keeps a cancellation that has overtaken its order. nil if the key has changed since the read.
    private func keepEarly(
        _ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) async throws -> FacadeResponse? {
        var error = Self.notFound(id, call.message)
        guard let patient = call.message.patient,
            try await store.read({ try StoredPrescription.reuse(of: id, in: $0) }) == nil
        else { throw error }
        let received = call.received(receipt, at: store.milliseconds, for: patient, nil, store)
        if let changes = try StoredCancellations.changes(
            keeping: received, for: id, with: read.early)
        {
            guard try await store.commit(changes) != nil else { return nil }
        }
        error.diagnostics +=
            ". The cancellation is kept, and applies if the order arrives. If the order has been accepted, check the ID"
        return Self.response(for: error)
    }

    /// After a restore, a claim implies its release. That needs a valid signature like any other.
    private func checkLostRelease(
        of prescription: Prescription, _ call: Call, _ store: ResourceStore
    )
        async throws
    {
        let read = try await PrescriptionRead(prescription.id, store)
        guard let order = read.order else { throw StoredPrescription.orderMissing(prescription.id) }
        let signature = try store.checkSignature(
            of: order, prescription, read.patient, call.settings)
        guard signature.failure != nil else { return }
        throw ServiceError(
            .invalidStateTransition,
            "The prescription has not been released, and cannot be. \(signature.warnings.joined(separator: ". "))"
        )
    }

    /// nil if the ID has been taken, or the patient has changed, since the read.
    private func create(
        _ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) async throws -> FacadeResponse? {
        guard case .order(let order) = call.message.content, let patient = call.message.patient
        else { throw Self.notFound(id, call.message) }
        if let suspension = Prescription.Suspension(read.identity) { throw suspension.error }
        try await store.checkOrganisations(of: call.message, patient: read.identity)
        let received = call.received(
            receipt, at: store.milliseconds, for: patient, read.identity, store)
        var new = Prescription(order, id: id, received)
        new.followsNomination = new.nominatedCode != nil && new.hasNomination(of: read.identity)
        new = new.scheduled(by: call.message.body, zone: store.zone)
        // A confirmation that is not needed must not excuse a later mismatch.
        if call.confirmation != nil,
            store.patientWarning(of: call.message, read.patient)?.rule == .patientMismatch
        {
            new.confirmPatient()
        }
        let review = try await MessageReview(call, new, read, store)
        try review.enforce()
        if new.isPatientConfirmed, let reason = call.confirmation {
            store.noteConfirmation(reason: reason)
        }
        if let early = read.early { new.apply(early.cancellations, identity: read.identity) }
        guard
            try await StoredPrescription.commit(
                new, after: received, replacing: nil, early: read.early, to: store)
        else { return nil }
        try await confirmNomination(of: new, read, store)
        return response(review, to: new, store)
    }

    /// An order's commit cannot compare a Patient in another base, whose nomination may have changed meanwhile.
    private func confirmNomination(
        of ordered: Prescription, _ read: PrescriptionRead, _ store: ResourceStore
    ) async throws {
        guard ordered.followsNomination, read.identity?.versions.isEmpty == true else { return }
        do {
            let patient = try await store.patient(ordered.patient)
            guard !ordered.hasNomination(of: patient.identity) else { return }
            try await NominationFollower(store: store).follow(ordered.id)
        } catch {
            throw ServiceError(
                .serviceUnavailable,
                "The order is stored, but its nomination is not confirmed (\(ServiceError(error, invalid: .invalidMessage).diagnostics))"
            )
        }
    }

    /// Tells a pharmacy how to reach the one that has the prescription.
    private func refusal(
        _ error: ServiceError, _ received: Prescription.Received, _ prescription: Prescription,
        _ known: ResolvedPatient, _ window: RecoveryWindow?, _ store: ResourceStore
    ) async throws -> FacadeResponse {
        func explained(_ error: ServiceError) -> ServiceError {
            window?.explaining(error, of: received, for: prescription) ?? error
        }
        let patient =
            received.message.needsOrder ? known : try await store.patient(prescription.patient)
        var holder: Prescription.Step?
        if case .release = received.message.content {
            holder = prescription.holder(of: prescription.currentIssue(at: received.time).number)
        }
        var screened: ServiceError = HoldingPharmacy.screened(error, about: patient, store)
        // Freeing does not concern an issue that the pharmacy has finished.
        let holders: [OrganisationCode] = prescription.holders.filter { $0 == error.pharmacy }
        if let notice = await store.closureNotice(of: holders) {
            screened.diagnostics += ". \(notice)"
        }
        screened = explained(screened)
        guard store.mayLocate(patient) else { throw screened }
        var response: FacadeResponse = Self.response(for: screened)
        response.body = try await HoldingPharmacy.naming(
            holder, in: response.body, about: patient, store)
        return response
    }

    static func notFound(_ id: PrescriptionID, _ message: PrescriptionMessage)
        -> ServiceError
    {
        let code: ServiceError.Code =
            switch message.content {
            case .cancel: .cancellationNotFound
            case .release: .notFound
            default: .prescriptionNotFound
            }
        return ServiceError(code, "There is no prescription \(id.text)", status: 400)
    }
}
