import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// A prescription at one version of its Task.
struct StoredPrescription: Sendable {
    let prescription: Prescription
    let resource: Resource

    var version: Revision { resource.record.modRevision }

    /// nil if it does not exist.
    init?(_ id: PrescriptionID, in view: SearchView) throws {
        guard let record = try view.record(Self.key(id)) else { return nil }
        guard let resource = try view.resource(record.key),
            let prescription = Prescription(task: .object(resource.tree))
        else { throw Self.damaged(id.taskID) }
        (self.prescription, self.resource) = (prescription, resource)
    }

    static func key(_ id: PrescriptionID) -> Bytes { Bytes("Task/\(id.taskID)".utf8) }

    static func damaged(_ taskID: String) -> ServiceError {
        ServiceError(
            .internalError,
            "Task/\(taskID) has been changed outside EPS, and is no longer a prescription. An administrator must revert it"
        )
    }

    /// The message of a step; nil if it has been deleted.
    static func message(of step: Prescription.Step, in view: SearchView) throws -> Resource? {
        try step.request.flatMap { try view.resource(Bytes("Bundle/\($0.bundle)".utf8)) }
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
    /// - Parameter old: nil for a new prescription.
    /// - Returns: false if the prescription has changed since.
    static func commit(
        _ prescription: Prescription, after received: Prescription.Received,
        replacing old: StoredPrescription?, to store: ResourceStore
    ) async throws -> Bool {
        var changes = ResourceStore.Changes()
        let bundle = received.request.bundle
        try changes.create(
            received.message.bundle(id: bundle, patient: prescription.patient), type: "Bundle",
            id: bundle)
        changes.require(key(prescription.id), at: old?.version)
        // With a version in `meta`, the FHIR layer takes the labels from here, and does not read the Task again.
        let meta = (old?.resource.tree["meta"] ?? [:]).with("versionId", "0")
        try changes.put(
            prescription.task.with("meta", meta), type: "Task", id: prescription.id.taskID,
            method: "PUT")
        do { return try await store.commit(changes) != nil } catch {
            // A partitioned base reports another patient's order with this ID as a change of patient.
            let task = key(prescription.id)
            let mayBeTaken = error.status == 422 && old == nil
            if mayBeTaken, try await store.read({ try $0.record(task) != nil }) { return false }
            throw error
        }
    }
}

extension ResourceStore {
    var milliseconds: Int64 { Int64(now / 1_000) }
}
