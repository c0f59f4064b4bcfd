import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import RecordModel

/// Releases the prescriptions that are nominated to a pharmacy, one commit for each.
///
/// A retry may run while the first attempt still does, and only one of them is answered. So that neither releases a
/// prescription that the other's response lacks, they work from the same stored plans. A plan names Tasks with their
/// versions, and a Task is released only at that version. Once an attempt has passed a Task, its outcome is therefore
/// fixed: it has this request's step, or it never will.
struct NominatedDownload {
    static let prescriptionsMax = 25
    /// A round follows one in which other requests changed some of the planned Tasks.
    private static let roundsMax = 40

    private struct Plan: Sendable {
        var time: Int64
        var candidates: [(id: PrescriptionID, version: String)] = []
    }

    private enum Outcome {
        case released(JSONValue)
        case failed(JSONValue)
        case changed
    }

    let call: PrescriptionsAPI.Call
    let store: ResourceStore

    func response() async throws -> FacadeResponse {
        var (passed, failed) = ([JSONValue](), [JSONValue]())
        for round in 0..<Self.roundsMax {
            let receipt = try call.receipt(round: round)
            let plan = try await plan(receipt, count: Self.prescriptionsMax - passed.count)
            var isContended = false
            for (id, version) in plan.candidates {
                switch try await release(id, at: version, receipt, time: plan.time) {
                case .released(let order): passed.append(order)
                case .failed(let outcome): if !failed.contains(outcome) { failed.append(outcome) }
                case .changed: isContended = true
                }
            }
            // An empty response tells the pharmacy that nothing is waiting.
            guard isContended, round + 1 < Self.roundsMax || passed.isEmpty else {
                return FacadeResponse(
                    200,
                    PrescriptionResponses.release(
                        passed: passed, failed: failed, at: plan.time, requestID: call.requestID))
            }
        }
        throw ServiceError(
            .versionMismatch,
            "Other downloads took every prescription first, \(Self.roundsMax) times in a row. Send a new request"
        )
    }

    /// The plan that an attempt has stored, or else a new one. An empty plan is stored too.
    private func plan(_ receipt: Receipt, count: Int) async throws -> Plan {
        try await store.transact { () -> Plan? in
            if let stored = try await store.read({ try receipt.content(in: $0) })?.members {
                guard let time = stored["time"]?.string.flatMap({ Int64($0) }),
                    let tasks = stored["tasks"]?.array
                else { throw receipt.damaged }
                return Plan(
                    time: time,
                    candidates: try tasks.map { task in
                        guard let id = task["id"]?.string.flatMap(PrescriptionID.init),
                            let version = task["version"]?.string
                        else { throw receipt.damaged }
                        return (id, version)
                    })
            }
            let plan = try await newPlan(count: count)
            let tasks: [JSONValue] = plan.candidates.map {
                ["id": .string($0.id.text), "version": .string($0.version)]
            }
            var changes = ResourceStore.Changes()
            receipt.add(to: &changes, ["time": .string("\(plan.time)"), "tasks": .array(tasks)])
            return try await store.commit(changes) == nil ? nil : plan
        }
    }

    private func newPlan(count: Int) async throws -> Plan {
        try await NominationFollower(store: store).collect(for: call.message.organisation)
        var plan = Plan(time: store.milliseconds)
        let search = Prescription.search(awaitedBy: call.message.organisation, at: plan.time)
        var page: String?
        repeat {
            let found = try await store.search(
                "Task", search + [("_count", "\(Self.prescriptionsMax)")], page: page)
            if found.resources.contains(where: \.isHeld) { store.warn(HoldScreen.notice) }
            for task in try await unsuspended(found.resources.filter { !$0.isHeld }).map(\.rendered)
            where plan.candidates.count < count {
                // Anyone with SMART scopes can put the queue's identifier on a Task of their own.
                guard
                    let id = task["groupIdentifier"]?["value"]?.string.flatMap(PrescriptionID.init),
                    task["id"]?.string == id.taskID,
                    let version = task["meta"]?["versionId"]?.string
                else { continue }
                plan.candidates.append((id, version))
            }
            page = found.next
        } while page != nil && plan.candidates.count < count
        return plan
    }

    /// A suspended prescription stays in the queue, so that it is downloaded once PDS is corrected.
    private func unsuspended(_ tasks: [Resource]) async throws -> [Resource] {
        guard !tasks.isEmpty else { return [] }
        return try await store.read { view in
            try tasks.filter { task in
                let number = task.tree["for"]?["identifier"]?["value"]?.string
                let suspension = try Prescription.Suspension(
                    number.flatMap(view.patientRecords.identity(ofNumber:)))
                if suspension == .held { store.warn(HoldScreen.notice) }
                return suspension == nil
            }
        }
    }

    private func release(_ id: PrescriptionID, at version: String, _ receipt: Receipt, time: Int64)
        async throws -> Outcome
    {
        do {
            return try await store.transact { () -> Outcome? in
                let read = try await PrescriptionRead(id, store)
                if let hold = read.hold { throw hold }
                guard let stored = read.stored else { return .changed }
                let done = try stored.prescription.after(
                    request: receipt.name, digest: receipt.digest)
                guard done != nil || "\(stored.version)" == version else { return .changed }
                if done == nil, read.order != nil,
                    try await passOver(stored, read.identity, at: time)
                {
                    return nil
                }
                store.noteRead(stored.resource)
                guard let order = read.order else { throw StoredPrescription.orderMissing(id) }
                if let done {
                    return .released(
                        store.disclose(order, of: done, read.identity, read.window(of: call)))
                }
                var next = stored.prescription
                let received = call.received(
                    receipt, at: time, for: next.patient, read.identity, store)
                try next.apply(received)
                guard
                    try await StoredPrescription.commit(
                        next, after: received, replacing: stored, to: store)
                else { return nil }
                return .released(
                    store.disclose(order, of: next, read.identity, read.window(of: call)))
            }
        } catch var error as ServiceError {
            // One bad prescription must not hold up the pharmacy's others.
            error.diagnostics = "\(id.text): \(error.diagnostics)"
            return .failed(PrescriptionsAPI.response(for: error).body)
        }
    }

    /// Gives a planned Task a new version if PDS forbids its release, so that an attempt which has read PDS at another
    /// time cannot release it either.
    ///
    /// - Returns: false if it can be released.
    private func passOver(
        _ stored: StoredPrescription, _ identity: PatientIdentity?, at time: Int64
    ) async throws -> Bool {
        let moved = stored.prescription.renominated(for: identity, at: time)
        guard moved != nil || Prescription.Suspension(identity) != nil else { return false }
        _ = try await StoredPrescription.commit(
            moved ?? stored.prescription, after: nil, replacing: stored, to: store)
        if moved != nil {
            try await NominationFollower(store: store).follow(stored.prescription.id)
        }
        return true
    }
}
