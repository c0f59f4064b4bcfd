import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// A prescription at one version of its Task.
final class StoredPrescription: Sendable {
    let prescription: Prescription
    let resource: Resource

    var version: Revision { resource.record.modRevision }

    /// nil if it does not exist.
    ///
    /// - Parameter isExpected: whether it probably exists. The probable outcome takes one read, and the other two.
    init?(_ id: PrescriptionID, isExpected: Bool = true, in view: SearchView) throws {
        let key: Bytes = Self.key(id)
        guard try isExpected || view.record(key) != nil else { return nil }
        guard let resource = try view.resource(key),
            let prescription = Prescription(task: .object(resource.tree))
        else {
            guard try view.record(key) != nil else { return nil }
            throw try Self.hold(on: id, in: view) ?? Self.damaged(id.taskID)
        }
        (self.prescription, self.resource) = (prescription, resource)
    }

    static func key(_ id: PrescriptionID) -> Bytes { KeptResource.key("Task", id.taskID) }

    static func id(of key: Bytes) -> PrescriptionID? {
        let text = String(decoding: key, as: UTF8.self).dropFirst("Task/eps-".count)
        return PrescriptionID(String(text.map { $0 == "." ? "+" : $0 })).flatMap {
            Self.key($0) == key ? $0 : nil
        }
    }

    /// The refusal of an order, if retention has removed a prescription with its ID.
    static func reuse(of id: PrescriptionID, in view: SearchView) throws -> ServiceError? {
        // A partitioned base reads the first record before the Task, whose removal may fall in between.
        let isSpent = try view.record(RetentionRecords.spentKey(id.taskID)) != nil
        guard try isSpent || view.lastVersion(of: key(id))?.isByRetention == true else {
            return nil
        }
        return ServiceError(
            .duplicatePrescriptionID,
            "A prescription with the ID \(id.text) has ended and been removed. Prescribe again with a new ID"
        )
    }

    /// A prescription that was ordered after the restore point may be held although it does not exist.
    static func hold(on id: PrescriptionID, in view: SearchView) throws -> ServiceError? {
        let reasons = try view.holds(on: key(id)).reasons
        return reasons.isEmpty ? nil : .held("The prescription", for: reasons)
    }

    static func damaged(_ taskID: String) -> ServiceError {
        ServiceError(
            .internalError,
            "Task/\(taskID) has been changed outside EPS, and is no longer a prescription. An administrator must revert it"
        )
    }

    /// The message of a step; nil if it has been deleted.
    static func message(of step: Prescription.Step, in view: SearchView) throws -> Resource? {
        try step.request.flatMap { try view.resource(KeptResource.key("Bundle", $0.bundle)) }
    }

    /// A revert of a forged order deletes its message, but keeps the Task if a pharmacy has changed that since.
    static func orderMissing(_ id: PrescriptionID) -> ServiceError {
        ServiceError(
            .prescriptionNotFound,
            "The order of \(id.text) has been deleted or reverted by an administrator. Do not dispense it"
        )
    }

    /// Stores a prescription and the message that has changed it, in one log entry.
    ///
    /// - Parameters:
    ///   - received: nil if no message has.
    ///   - old: nil for a new prescription.
    /// - Returns: false if the prescription or its patient has changed since.
    static func commit(
        _ prescription: Prescription, after received: Prescription.Received?,
        replacing old: StoredPrescription?, to store: ResourceStore
    ) async throws -> Bool {
        var changes = ResourceStore.Changes()
        if let received {
            try await RefusalFence(received.request.key, prescription.id, store).check()
            let bundle = received.request.bundle
            try changes.create(
                received.message.bundle(id: bundle, patient: prescription.patient), type: "Bundle",
                id: bundle)
            changes.require(received.identity)
        }
        if let old {
            try changes.replace(old.resource, with: prescription.task)
        } else {
            changes.require(key(prescription.id), at: nil)
            // With a version in `meta`, the FHIR layer does not look for stored labels.
            try changes.put(
                prescription.task.with("meta", ["versionId": "0"]), type: "Task",
                id: prescription.id.taskID, method: "PUT")
        }
        return try await store.commit(changes) != nil
    }
}

extension ResourceStore {
    var milliseconds: Int64 { Int64(now / 1_000) }

    /// The order as the calling pharmacy gets it.
    func disclose(
        _ order: Resource, of prescription: Prescription, _ identity: PatientIdentity?,
        _ window: RecoveryWindow?
    )
        -> JSONValue
    {
        noteRead(order)
        let whole = PrescriptionResponses.released(.object(order.tree), of: prescription)
        let released =
            hidesLocation(of: identity)
            ? PrescriptionResponses.withoutNomination(shown(whole, of: identity)) : whole
        let warnings = prescription.warnings(order: .object(order.tree), zone: zone)
        guard let warning = window?.warning(for: prescription, order: .object(order.tree)) else {
            return warned(released, warnings)
        }
        warn(warning)
        return warned(RecoveryWindow.tagged(released, with: warning), warnings)
    }
}
