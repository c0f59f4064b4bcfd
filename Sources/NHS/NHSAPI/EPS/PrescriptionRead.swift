import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords

/// All that a decision about one prescription needs, from one view.
struct PrescriptionRead: Sendable {
    var stored: StoredPrescription?
    var order: StoredMessage?
    /// Of the prescription's patient, or of the message's if there is no prescription. Not every message looks it up.
    var patient = ResolvedPatient.unknown
    /// The refusal of the message, if the prescription is held after a recovery or its ID is spent. `stored` is then nil.
    var hold: ServiceError?
    /// In microseconds.
    fileprivate var restoreTime: Int64?

    var identity: PatientIdentity? { patient.identity }

    func window(of call: PrescriptionsAPI.Call) -> RecoveryWindow? {
        restoreTime.map {
            RecoveryWindow(restoredAt: $0 / 1_000, hours: call.settings.recoveryHours)
        }
    }
}

extension PrescriptionRead {
    /// - Parameter message: leaves out the reads that it does not need; nil for none.
    init(_ id: PrescriptionID, for message: PrescriptionMessage? = nil, _ store: ResourceStore)
        async throws
    {
        let hints = ReadHints(
            patient: message?.identifiedPatient,
            withBundle: message?.needsOrder == false ? nil : StoredPrescription.key(id))
        self = try await store.read(hints: hints) { try PrescriptionRead(id, for: message, in: $0) }
    }

    init(_ id: PrescriptionID, for message: PrescriptionMessage?, in view: FacadeView) throws {
        self.init()
        if let number = message?.identifiedPatient { patient = try view.patient(number) }
        hold = try StoredPrescription.hold(on: id, in: view)
        let isOrder: Bool = if case .order? = message?.content { true } else { false }
        if hold == nil { stored = try StoredPrescription(id, isExpected: !isOrder, in: view) }
        restoreTime = view.restoreTime
        guard let prescription = stored?.prescription else {
            if hold == nil, isOrder {
                hold = try StoredPrescription.reuse(of: id, in: view)
            }
            return
        }
        if message?.needsOrder != false {
            order = try StoredMessage(of: prescription.steps[0], in: view)
        }
        if prescription.patient != message?.patient,
            patient.identity?.ids.contains(prescription.patient) != true
        {
            patient = try view.patient(prescription.patient)
        }
    }
}

extension PrescriptionMessage {
    var needsOrder: Bool {
        switch content {
        case .release, .dispense: true
        case .order, .cancel, .giveBack, .withdraw, .claim: false
        }
    }

    /// The other messages supply nothing, so under the prescription's own number they work while PDS is unavailable.
    fileprivate var identifiedPatient: String? {
        if case .order = content { patient } else { needsOrder ? patient : nil }
    }
}
