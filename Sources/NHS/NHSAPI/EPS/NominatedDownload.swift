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
        for _ in 0..<ServiceError.attemptsMax {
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
            if try await store.commit(changes) != nil { return plan }
        }
        throw ServiceError.contended
    }

    private func newPlan(count: Int) async throws -> Plan {
        var plan = Plan(time: store.milliseconds)
        let search = Prescription.search(awaitedBy: call.message.organisation, at: plan.time)
        var page: String?
        repeat {
            let found = try await store.search(
                "Task", search + [("_count", "\(count)")], page: page)
            for task in found.resources.map(\.rendered) where plan.candidates.count < count {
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

    private func release(_ id: PrescriptionID, at version: String, _ receipt: Receipt, time: Int64)
        async throws -> Outcome
    {
        do {
            for _ in 0..<ServiceError.attemptsMax {
                let found = try await store.read { view -> (StoredPrescription, Resource?)? in
                    try StoredPrescription(id, in: view).map {
                        ($0, try StoredPrescription.message(of: $0.prescription.steps[0], in: view))
                    }
                }
                guard let (stored, order) = found else { return .changed }
                var done = try stored.prescription.after(
                    request: receipt.name, digest: receipt.digest)
                guard done != nil || "\(stored.version)" == version else { return .changed }
                store.noteRead(stored.resource)
                guard let order else { throw StoredPrescription.orderMissing(id) }
                if done == nil {
                    var next = stored.prescription
                    let received = call.received(receipt, at: time, for: next.patient, store)
                    try next.apply(received)
                    guard
                        try await StoredPrescription.commit(
                            next, after: received, replacing: stored, to: store)
                    else { continue }
                    done = next
                }
                guard let done else { continue }
                store.noteRead(order)
                return .released(PrescriptionResponses.released(.object(order.tree), of: done))
            }
        } catch var error as ServiceError {
            // One bad prescription must not hold up the pharmacy's others.
            error.diagnostics = "\(id.text): \(error.diagnostics)"
            return .failed(PrescriptionsAPI.response(for: error).body)
        }
        throw ServiceError.contended
    }
}
