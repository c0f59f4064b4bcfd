import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords

/// All that a decision about one prescription needs, from one view.
struct PrescriptionRead: Sendable {
    var stored: StoredPrescription?
    var order: Resource?
    /// Of the prescription's patient, or of the message's if there is no prescription.
    var identity: PatientIdentity?
    /// The refusal of every message, if the prescription is held after a recovery. `stored` is then nil.
    var hold: ServiceError?
    /// In microseconds.
    fileprivate var restoreTime: Int64?

    func window(of call: PrescriptionsAPI.Call) -> RecoveryWindow? {
        restoreTime.map { RecoveryWindow(restoredAt: $0 / 1_000, hours: call.recoveryHours) }
    }
}

extension PrescriptionRead {
    /// - Parameter message: leaves out the reads that it does not need; nil for none.
    init(_ id: PrescriptionID, for message: PrescriptionMessage? = nil, _ store: ResourceStore)
        async throws
    {
        let (needsOrder, needsIdentity) = (
            message?.needsOrder ?? true, message?.needsIdentity ?? true
        )
        let named = needsIdentity ? message?.patient : nil
        let hints = ReadHints(
            patient: named, withBundle: needsOrder ? StoredPrescription.key(id) : nil)
        self = try await store.read(hints: hints) { view in
            var read = PrescriptionRead()
            read.identity = try named.flatMap(view.patientRecords.identity(ofNumber:))
            read.hold = try StoredPrescription.hold(on: id, in: view)
            if read.hold == nil { read.stored = try StoredPrescription(id, in: view) }
            read.restoreTime = view.restoreTime
            guard let prescription = read.stored?.prescription else { return read }
            if needsOrder {
                read.order = try StoredPrescription.message(of: prescription.steps[0], in: view)
            }
            if prescription.patient != message?.patient,
                read.identity?.ids.contains(prescription.patient) != true
            {
                read.identity = try view.patientRecords.identity(ofNumber: prescription.patient)
            }
            return read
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
    fileprivate var needsIdentity: Bool { if case .order = content { true } else { needsOrder } }
}
