import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

extension PrescriptionsAPI {
    /// Applies a message that names its prescription. If another message commits first, this one is decided again.
    func process(_ call: Call, _ id: PrescriptionID, _ store: ResourceStore) async throws
        -> FacadeResponse
    {
        let (message, receipt) = (call.message, try call.receipt())
        return try await store.transact { () -> FacadeResponse? in
            let read = try await PrescriptionRead(id, for: message, store)
            if let hold = read.hold {
                store.noteWrite(about: "Task/\(id.taskID)")
                throw hold
            }
            guard let stored = read.stored else {
                return try await create(call, id, receipt, read, store)
            }
            var prescription = stored.prescription
            // Every response says something about the prescription, and only some messages name its patient.
            if message.patient != prescription.patient { store.noteRead(stored.resource) }
            if message.needsOrder, read.order == nil { throw StoredPrescription.orderMissing(id) }
            if let earlier = try prescription.after(request: receipt.name, digest: receipt.digest) {
                // The first attempt may have ended just after its commit.
                if case .order = message.content {
                    try await confirmNomination(of: prescription, read, store)
                }
                return response(to: call, earlier, read, store)
            }
            let received = call.received(
                receipt, at: store.milliseconds, for: prescription.patient, read.identity, store)
            do throws(ServiceError) {
                if let window = read.window(of: call) {
                    prescription = try window.addingLostSteps(to: prescription, before: received)
                }
                if let outcome = try prescription.apply(received),
                    prescription == stored.prescription
                {
                    return Self.response(to: call, outcome, prescription, at: received.time)
                }
            } catch {
                guard error.code == .withAnotherDispenser else { throw error }
                return try await refusal(
                    error, received, prescription, read.window(of: call), store)
            }
            guard
                try await StoredPrescription.commit(
                    prescription, after: received, replacing: stored, to: store),
                let done = try prescription.after(request: receipt.name, digest: receipt.digest)
            else { return nil }
            return response(to: call, done, read, store)
        }
    }

    /// nil if the ID has been taken, or the patient has changed, since the read.
    private func create(
        _ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) async throws -> FacadeResponse? {
        guard case .order(let order) = call.message.content, let patient = call.message.patient
        else { throw Self.notFound(id, call.message) }
        if let suspension = Prescription.Suspension(read.identity) { throw suspension.error }
        let received = call.received(
            receipt, at: store.milliseconds, for: patient, read.identity, store)
        var new = Prescription(order, id: id, received)
        new.followsNomination =
            NominationFollower(store: store).isEnabled && new.nominated != nil
            && new.nominated == read.identity?.nominatedPharmacy
        guard try await StoredPrescription.commit(new, after: received, replacing: nil, to: store)
        else { return nil }
        try await confirmNomination(of: new, read, store)
        return response(to: call, new, read, store)
    }

    /// An order's commit cannot compare a Patient in another base, whose nomination may have changed meanwhile.
    private func confirmNomination(
        of ordered: Prescription, _ read: PrescriptionRead, _ store: ResourceStore
    ) async throws {
        guard ordered.followsNomination, read.identity?.versions.isEmpty == true else { return }
        do {
            guard
                try await store.identity(of: ordered.patient)?.nominatedPharmacy
                    != ordered.nominated
            else { return }
            try await NominationFollower(store: store).follow(ordered.id)
        } catch {
            throw ServiceError(
                .serviceUnavailable,
                "The order is stored, but its nomination is not confirmed (\(ServiceError(error, invalid: .invalidMessage).diagnostics))"
            )
        }
    }

    /// - Parameter prescription: its last step is the call's.
    private func response(
        to call: Call, _ prescription: Prescription, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) -> FacadeResponse {
        let step = prescription.steps[prescription.steps.count - 1]
        if let outcome = step.outcome {
            return Self.response(to: call, outcome, prescription, at: step.time)
        }
        guard case .release = call.message.content, let order = read.order else {
            return FacadeResponse(200, PrescriptionResponses.accepted(call.message, prescription))
        }
        return FacadeResponse(
            200,
            PrescriptionResponses.release(
                passed: [
                    store.disclose(order, of: prescription, read.identity, read.window(of: call))
                ],
                failed: [], at: step.time, requestID: call.requestID))
    }

    private static func response(
        to call: Call, _ outcome: LifeCycle.Cancellation, _ prescription: Prescription,
        at time: Int64
    ) -> FacadeResponse {
        FacadeResponse(
            outcome == .done ? 200 : 400,
            PrescriptionResponses.cancellation(
                call.message, outcome, of: prescription, at: time, requestID: call.requestID))
    }

    /// Tells a pharmacy how to reach the one that has the prescription.
    private func refusal(
        _ error: ServiceError, _ received: Prescription.Received, _ prescription: Prescription,
        _ window: RecoveryWindow?, _ store: ResourceStore
    ) async throws -> FacadeResponse {
        func explained(_ error: ServiceError) -> ServiceError {
            window?.explaining(error, of: received, for: prescription) ?? error
        }
        var identity = received.identity
        if !received.message.needsOrder {
            identity = try await store.identity(of: prescription.patient)
        }
        guard !store.hidesLocation(of: identity) else {
            throw explained(
                ServiceError(
                    error.code,
                    "Another pharmacy has the prescription. It is not named, because the patient's record is restricted"
                ))
        }
        var response = Self.response(for: explained(error))
        guard case .release = received.message.content,
            let holder = prescription.holder(
                of: prescription.currentIssue(at: received.time).number)
        else { return response }
        let release = try await store.read { try StoredPrescription.message(of: holder, in: $0) }
        response.body = PrescriptionResponses.naming(
            holder.organisation, from: release.map { .object($0.tree) }, in: response.body)
        return response
    }

    private static func notFound(_ id: PrescriptionID, _ message: PrescriptionMessage)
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
