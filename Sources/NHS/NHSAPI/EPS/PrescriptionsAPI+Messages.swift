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
        let needsOrder: Bool =
            switch message.content {
            case .release, .dispense: true
            default: false
            }
        // An order's ID is nearly always new, so it needs no read.
        if let created = try await create(call, id, receipt, store) { return created }
        for _ in 0..<ServiceError.attemptsMax {
            let (stored, order) = try await store.read { view -> (StoredPrescription?, Resource?) in
                let stored = try StoredPrescription(id, in: view)
                guard needsOrder, let first = stored?.prescription.steps.first else {
                    return (stored, nil)
                }
                return (stored, try StoredPrescription.message(of: first, in: view))
            }
            guard let stored else {
                guard case .order = message.content else { throw Self.notFound(id, message) }
                if let created = try await create(call, id, receipt, store) { return created }
                continue
            }
            var prescription = stored.prescription
            // Every response says something about the prescription, and only some messages name its patient.
            if message.patient != prescription.patient { store.noteRead(stored.resource) }
            if needsOrder, order == nil { throw StoredPrescription.orderMissing(id) }
            if let earlier = try prescription.after(request: receipt.name, digest: receipt.digest) {
                return response(to: call, earlier, order: order, store)
            }
            let received = call.received(
                receipt, at: store.milliseconds, for: prescription.patient, store)
            do throws(ServiceError) {
                if let outcome = try prescription.apply(received),
                    prescription == stored.prescription
                {
                    return Self.response(to: call, outcome, prescription, at: received.time)
                }
            } catch {
                guard error.code == .withAnotherDispenser else { throw error }
                return try await refusal(error, received, prescription, store)
            }
            if try await StoredPrescription.commit(
                prescription, after: received, replacing: stored, to: store),
                let done = try prescription.after(request: receipt.name, digest: receipt.digest)
            {
                return response(to: call, done, order: order, store)
            }
        }
        throw ServiceError.contended
    }

    /// nil if the message is no order, or its ID is in use.
    private func create(
        _ call: Call, _ id: PrescriptionID, _ receipt: Receipt, _ store: ResourceStore
    )
        async throws -> FacadeResponse?
    {
        guard case .order(let order) = call.message.content, let patient = call.message.patient
        else { return nil }
        let received = call.received(receipt, at: store.milliseconds, for: patient, store)
        let new = Prescription(order, id: id, received)
        guard try await StoredPrescription.commit(new, after: received, replacing: nil, to: store)
        else { return nil }
        return response(to: call, new, order: nil, store)
    }

    /// - Parameter prescription: its last step is the call's.
    private func response(
        to call: Call, _ prescription: Prescription, order: Resource?, _ store: ResourceStore
    ) -> FacadeResponse {
        let step = prescription.steps[prescription.steps.count - 1]
        if let outcome = step.outcome {
            return Self.response(to: call, outcome, prescription, at: step.time)
        }
        guard case .release = call.message.content, let order else {
            return FacadeResponse(200, PrescriptionResponses.accepted(call.message, prescription))
        }
        store.noteRead(order)
        return FacadeResponse(
            200,
            PrescriptionResponses.release(
                passed: [PrescriptionResponses.released(.object(order.tree), of: prescription)],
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
        _ store: ResourceStore
    ) async throws -> FacadeResponse {
        var response = Self.response(for: error)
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
