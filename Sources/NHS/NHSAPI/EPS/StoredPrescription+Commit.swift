import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import SNOMED

extension StoredPrescription {
    /// Applies `changes(storing:after:replacing:)` in one log entry.
    ///
    /// - Returns: false if the prescription or its patient has changed since.
    static func commit(
        _ prescription: Prescription, after received: Prescription.Received?,
        replacing old: StoredPrescription?, early: StoredCancellations? = nil,
        requiring versions: [(key: Bytes, version: Revision?)] = [], to store: ResourceStore
    ) async throws -> Bool {
        if let received {
            try await RefusalFence(received.request.key, prescription.id, store).check()
        }
        var all: ResourceStore.Changes = try changes(
            storing: prescription, after: received, replacing: old, early: early)
        for each in versions { all.require(each.key, at: each.version) }
        return try await store.commit(all) != nil
    }
}

extension PrescriptionRead {
    func window(of call: PrescriptionsAPI.Call) -> RecoveryWindow? {
        window(hours: call.settings.recoveryHours)
    }
}

extension ResourceStore {
    var milliseconds: Int64 { Int64(now / 1_000) }

    var law: SupplyLaw {
        guard case .success(let found) = release else {
            return SupplyLaw(zone: zone) { _ in .unreadable }
        }
        guard let found, found.dmd != nil else { return SupplyLaw(zone: zone, listing: nil) }
        return SupplyLaw(zone: zone) { code in
            switch found.controlledDrugCategory(of: code) {
            case .notInDMD: .absent
            case .notControlled: .schedule(nil)
            case .schedule(let number, _): .schedule(number)
            }
        }
    }

    /// The order as the calling pharmacy gets it.
    func released(
        _ order: StoredMessage, of prescription: Prescription, _ patient: ResolvedPatient,
        _ window: RecoveryWindow?
    ) -> JSONValue {
        let released = disclose(
            order.resource, about: patient, as: PrescriptionResponses.orderProfile
        ) { PrescriptionResponses.released($0.json, of: prescription) }
        var warnings: [EPSWarning] = order.warnings(for: prescription, law: law)
        if let warning = patientWarning(ofOrder: order.resource, of: prescription, patient) {
            warnings.insert(warning, at: 0)
        }
        for mark in patient.marks { warnings.append(EPSWarning(nil, mark.notice)) }
        guard let window, let warning = order.warning(for: prescription, in: window) else {
            return warned(released, warnings)
        }
        warn(warning)
        return warned(RecoveryWindow.tagged(released, with: warning), warnings)
    }
}
