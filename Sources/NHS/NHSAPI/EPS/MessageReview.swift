import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore

/// Checks a message that the life cycle has accepted against the signature and the rules of `EPSRule`, and makes its
/// response.
final class MessageReview {
    private let call: PrescriptionsAPI.Call
    private let prescription: Prescription
    private let read: PrescriptionRead
    private let store: ResourceStore
    /// A release's are left to `ResourceStore.released`, which adds them to the order.
    private var warnings: [EPSWarning] = []
    /// Of a claim for another patient.
    private var claimRefusal: ServiceError?
    /// Of a release.
    private var signature: SignatureCheck?
    /// It is a notification, and the order's signature does not verify.
    private var isUnsignedSupply = false

    /// - Parameter prescription: its last step is the call's, unless that repeats a cancellation.
    init(
        _ call: PrescriptionsAPI.Call, _ prescription: Prescription, _ read: PrescriptionRead,
        _ store: ResourceStore
    ) async throws {
        var earlier: [StoredMessage] = []
        if case .dispense = call.message.content, !prescription.partialSupplies.isEmpty {
            earlier = try await store.read { view in
                try prescription.partialSupplies.compactMap { try StoredMessage(of: $0, in: view) }
            }
        }
        (self.call, self.prescription, self.read, self.store) = (call, prescription, read, store)
        switch (call.message.content, read.order) {
        case (.release, _?): break
        default:
            warnings = StoredMessage.warnings(
                of: call.message, for: prescription, order: read.order, earlier: earlier,
                law: store.law)
        }
        checkPatient()
        try checkSignature()
    }

    /// A release's warning is left to `ResourceStore.released`, and a cancellation's to its response.
    private func checkPatient() {
        var found: EPSWarning?
        switch call.message.content {
        case .order: found = store.patientWarning(of: call.message, read.patient)
        case .claim where !prescription.isOf(call.message, read.identity):
            // The response has its own warning.
            claimRefusal = EPSWarning(
                .patientMismatch, "The claim's NHS number is not that of the prescription"
            ).refusal(under: call.settings.refused)
        case .dispense:
            found =
                read.order.flatMap {
                    store.patientWarning(ofOrder: $0.resource, of: prescription, read.patient)
                }
                ?? store.patientWarning(of: call.message, read.patient)
        default: break
        }
        if let found { warnings.insert(found.waived(if: prescription.isPatientConfirmed), at: 0) }
    }

    private func checkSignature() throws {
        var texts: [String] = []
        switch (call.message.content, read.order) {
        case (.order, _):
            texts = try call.settings.signatureWarnings(
                forOrder: call.message.body, receivedAt: prescription.steps[0].time,
                isStored: read.stored != nil)
        case (.release, let order?):
            signature = try store.checkSignature(
                of: order, prescription, read.patient, call.settings)
        case (.dispense, let order?):
            // A supply that has happened is recorded, even if the signature cannot be checked now.
            do throws(ServiceError) {
                let check: SignatureCheck = try store.checkSignature(
                    of: order, prescription, read.patient, call.settings)
                (texts, isUnsignedSupply) = (check.warnings, check.failure != nil)
            } catch {
                texts = [
                    "The supply is recorded, but the signature was not checked. \(error.diagnostics)"
                ]
            }
        default: break
        }
        warnings += texts.map { EPSWarning(nil, $0) }
    }

    /// The response lists the prescription as failed, so its release must not be stored.
    var failsRelease: Bool { signature?.failure != nil }

    /// Applies `eps-refuse`. For a release, `Prescription.enforce` has done that item by item.
    func enforce() throws(ServiceError) {
        switch call.message.content {
        case .release:
            if let order = read.order {
                try store.requireSamePatient(
                    in: order, for: prescription, read.patient, call.settings)
            }
        case .order: try call.settings.enforce(onOrder: prescription, warnings)
        case .claim:
            let late: [ServiceError] = warnings.compactMap {
                $0.refusal(under: call.settings.refused)
            }
            if let refusal = claimRefusal ?? late.first { throw refusal }
        // A supply has happened, whoever got it, and the others only prevent one.
        case .dispense, .cancel, .giveBack, .withdraw, .free: break
        }
    }

    /// Of a notification, the most serious rule that it has broken. A sandbox counts only those that refuse there.
    var breach: PrescriptionException.Cause? {
        guard case .dispense = call.message.content else { return nil }
        if isUnsignedSupply { return .signature }
        return warnings.compactMap(\.rule)
            .first { !call.settings.isSandbox || call.settings.refuses($0) }?.cause
    }

    /// Of the last step, if that is a cancellation. Its response is `response(_:at:)`.
    var cancellation: (outcome: LifeCycle.Cancellation, time: Int64)? {
        let last: Int = prescription.steps.count - 1
        return prescription.steps[last].outcome.map { ($0, prescription.steps[last].time) }
    }

    /// For every message but a cancellation.
    func response() -> FacadeResponse {
        let step = prescription.steps[prescription.steps.count - 1]
        guard let signature, let order = read.order else {
            return FacadeResponse(
                200,
                store.warned(PrescriptionResponses.accepted(call.message, prescription), warnings))
        }
        var passed: [JSONValue] = []
        if !failsRelease {
            let released = store.released(
                order, of: prescription, read.patient, read.window(of: call))
            passed = [signature.marking(released)]
        }
        return FacadeResponse(
            200,
            PrescriptionResponses.release(
                passed: passed, failed: signature.failure ?? [], at: step.time,
                requestID: call.requestID))
    }

    func response(_ outcome: LifeCycle.Cancellation, at time: Int64) async -> FacadeResponse {
        var pharmacy: HoldingPharmacy?
        if let task = read.stored?.resource {
            pharmacy = await HoldingPharmacy(
                concernedBy: call.message, of: prescription, at: time, task: task, store)
        }
        var body: JSONValue = PrescriptionResponses.cancellation(
            call.message, outcome, naming: pharmacy?.holder, at: time, requestID: call.requestID)
        let doubts: [EPSWarning] = await store.patientWarnings(ofCancellation: call.message)
        body = store.warned(body, doubts + warnings + (pharmacy?.warnings ?? []))
        guard outcome != .done else { return FacadeResponse(200, body) }
        return FacadeResponse(400, pharmacy?.added(to: body, requestID: call.requestID) ?? body)
    }
}

extension EPSSettings {
    /// Applies `eps-refuse` to an order, signed or not.
    func enforce(onOrder new: Prescription, _ warnings: [EPSWarning]) throws(ServiceError) {
        // Where this rule only warns, the response has its own text.
        let ended: [EPSWarning] =
            new.steps[0].time < new.validity.upperBound
            ? [] : [EPSWarning(.expired, "The prescription's validityPeriod has ended")]
        for warning in warnings + ended {
            guard var refusal = warning.refusal(under: refused) else { continue }
            if warning.rule == .patientMismatch {
                refusal.diagnostics += ". \(PatientDoubt.advice)"
            }
            throw refusal
        }
    }
}

extension ResourceStore {
    /// Applies `eps-refuse patient-mismatch` to a release. A pharmacy can always download again what it holds.
    func requireSamePatient(
        in order: StoredMessage, for prescription: Prescription, _ patient: ResolvedPatient,
        _ settings: EPSSettings
    ) throws(ServiceError) {
        guard prescription.steps.last?.kind == .release,
            let refusal = mismatch(in: order, of: prescription, patient, settings)
        else { return }
        throw refusal
    }

    /// The refusal of a stored order that is about another person. A very restricted patient's is not refused, because
    /// the prescriber could not be told why, and the outcome would depend on the pharmacy's rights.
    func mismatch(
        in order: StoredMessage, of prescription: Prescription, _ patient: ResolvedPatient,
        _ settings: EPSSettings
    ) -> ServiceError? {
        guard settings.refuses(.patientMismatch), patient.identity?.restriction != .veryRestricted
        else { return nil }
        return patientWarning(ofOrder: order.resource, of: prescription, patient)?
            .refusal(under: settings.refused)
    }

    /// The header names only the rules, since the texts of a whole download could exceed a client's limit.
    func warned(_ body: JSONValue, _ warnings: [EPSWarning]) -> JSONValue {
        for warning in warnings { warn("The response has a warning: \(warning.name)") }
        return warnings.reduce(body) { $1.added(to: $0) }
    }
}
