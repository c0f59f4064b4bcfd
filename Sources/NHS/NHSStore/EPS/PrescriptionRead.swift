import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords
import Primitives
import RecordModel

/// All that a decision about one prescription needs, from one view.
package struct PrescriptionRead: Sendable {
    package var stored: StoredPrescription?
    package var order: StoredMessage?
    /// They have the key of a prescription that does not exist yet.
    package var early: StoredCancellations?
    /// Of the prescription's patient, or of the message's if there is no prescription. Not every message looks it up.
    package var patient = ResolvedPatient.unknown
    /// The refusal of the message, if the prescription is held after a recovery or its ID is spent. `stored` is then nil.
    package var hold: ServiceError?
    /// Empty unless the read took no round. The commit must then require these versions beside the Task's.
    package fileprivate(set) var unconfirmed: [(key: Bytes, version: Revision?)] = []
    /// In microseconds.
    fileprivate var restoreTime: Int64?

    package var identity: PatientIdentity? { patient.identity }

    package func window(hours: Int) -> RecoveryWindow? {
        restoreTime.map {
            RecoveryWindow(restoredAt: $0 / 1_000, hours: hours)
        }
    }
}

package enum PlannedRelease {
    /// `done` is the prescription as an earlier attempt of the download left it.
    case due(StoredPrescription, PrescriptionRead, done: Prescription?)
    /// PDS has suspended it, or it has `moved` to the patient's new pharmacy.
    case forbidden(StoredPrescription, moved: Prescription?)
}

extension PrescriptionRead {
    /// The response to a message says something about its prescription, so the read is audited, unless the message
    /// itself names the patient.
    ///
    /// - Parameter message: leaves out the reads that it does not need; nil for none.
    package init(
        _ id: PrescriptionID, for message: PrescriptionMessage? = nil, _ store: ResourceStore
    )
        async throws
    {
        let isRelease: Bool = if case .release? = message?.content { true } else { false }
        let hints = ReadHints(
            patient: message?.identifiedPatient,
            withBundle: message?.needsOrder == false ? nil : StoredPrescription.key(id),
            needsRegistry: isRelease)
        self = try await store.read(hints: hints) {
            try PrescriptionRead(id, for: message, isAlone: true, in: $0)
        }
        if let message, let stored, message.patient != stored.prescription.patient {
            store.cite(stored.resource)
        }
    }

    /// Reads for a notification or a claim without a round of EPS's base. Only an accepted commit may follow from it.
    ///
    /// The decision depends on the Task, the order and the holds, whose marker changes with each new one. The commit
    /// compares all three. It cannot compare the time of a restore, or a merge into a Patient of this base.
    ///
    /// - Returns: nil if the message needs a round.
    package static func local(
        _ id: PrescriptionID, for message: PrescriptionMessage, _ store: ResourceStore
    ) async throws -> PrescriptionRead? {
        switch message.content {
        case .claim: break
        case .dispense where store.hasRemoteRegistry: break
        default: return nil
        }
        guard store.canReadLocally else { return nil }
        let now = Int64(store.now / 1_000)
        return try await store.readLocally(hints: ReadHints(patient: message.identifiedPatient)) {
            (view: FacadeView) throws -> PrescriptionRead? in
            var read = try PrescriptionRead(id, for: message, isAlone: true, in: view)
            guard view.unscreened.holdReads == nil, let stored = read.stored,
                message.patient == stored.prescription.patient,
                read.order != nil || !message.needsOrder,
                !RecoveryWindow.mayAddSteps(to: stored.prescription, before: message, at: now)
            else { return nil }
            let marker: Revision? = try view.version(of: RecoveryHold.marker)
            read.unconfirmed.append((key: RecoveryHold.marker, version: marker))
            if let order = read.order?.resource {
                read.unconfirmed.append((key: order.key, version: order.version))
            }
            return read
        }
    }

    /// A prescription that a nominated download has planned to release. It is audited if the response will mention it.
    ///
    /// - Parameter version: the Task's in the plan.
    /// - Returns: nil if another request has changed it since.
    package func planned(
        at version: String, request: (key: String, digest: String), time: Int64,
        _ store: ResourceStore
    ) throws -> PlannedRelease? {
        if let hold { throw hold }
        guard let stored else { return nil }
        let done: Prescription? = try stored.prescription.after(
            request: request.key, digest: request.digest)
        guard done != nil || "\(stored.version)" == version else { return nil }
        if done == nil, order != nil {
            let moved: Prescription? = stored.prescription.renominated(for: identity, at: time)
            if moved != nil || Prescription.Suspension(identity) != nil {
                return .forbidden(stored, moved: moved)
            }
        }
        store.cite(stored.resource)
        return .due(stored, self, done: done)
    }

    /// An error with the prescription's ID, for the response to a download. That shows that the prescription exists, so
    /// it is audited.
    ///
    /// - Parameter read: nil if the prescription could not be read, or has been audited.
    package static func failure(
        _ error: ServiceError, of id: PrescriptionID, _ read: PrescriptionRead?,
        _ store: ResourceStore
    ) -> ServiceError {
        if let stored = read?.stored { store.cite(stored.resource) }
        var named: ServiceError = error
        named.diagnostics = "\(id.text): \(error.diagnostics)"
        return named
    }

    /// - Parameter isAlone: the view reads nothing else.
    package init(
        _ id: PrescriptionID, for message: PrescriptionMessage?, isAlone: Bool = false,
        in view: FacadeView
    ) throws {
        self.init()
        if let number = message?.identifiedPatient {
            patient = try view.patient(number, withDetails: true)
        }
        hold = try StoredPrescription.hold(on: id, in: view)
        let isOrder: Bool = if case .order? = message?.content { true } else { false }
        if hold == nil {
            var found: StoredCancellations?
            stored = try StoredPrescription(id, isExpected: !isOrder, in: view) { found = $0 }
            early = found
        }
        restoreTime = view.restoreTime
        guard let prescription = stored?.prescription else {
            if hold == nil, isOrder, early == nil {
                hold = try StoredPrescription.reuse(of: id, in: view)
            }
            return
        }
        if prescription.patient != message?.patient,
            patient.identity?.ids.contains(prescription.patient) != true
        {
            patient = try view.patient(
                prescription.patient, withDetails: message?.needsOrder != false)
        }
        if message?.needsOrder != false {
            if isAlone { try view.endIfRunningAgain() }
            order = try StoredMessage(of: prescription.steps[0], in: view)
        }
    }
}

extension PrescriptionMessage {
    package var needsOrder: Bool {
        switch content {
        case .release, .dispense: true
        case .order, .cancel, .giveBack, .withdraw, .claim, .free: false
        }
    }

    /// The other messages supply nothing, so under the prescription's own number they work while PDS is unavailable.
    fileprivate var identifiedPatient: String? {
        if case .order = content { patient } else { needsOrder ? patient : nil }
    }
}
