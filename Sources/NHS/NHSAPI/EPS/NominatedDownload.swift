import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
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

    private enum Outcome {
        case released(JSONValue)
        case failed([JSONValue])
        case changed
    }

    let call: PrescriptionsAPI.Call
    let store: ResourceStore

    func response() async throws -> FacadeResponse {
        var (passed, failed) = ([JSONValue](), [(id: PrescriptionID, report: [JSONValue])]())
        for round in 0..<Self.roundsMax {
            let receipt = try call.receipt(round: round)
            var planner = DownloadPlanner(self, receipt)
            let plan = try await DownloadPlan.agreed(under: receipt, in: store) {
                try await planner.makePlan(
                    count: Self.prescriptionsMax - passed.count, withRechecks: round == 0)
            }
            var outcomes: [(PrescriptionID, Outcome)] = try await planner.failures(of: plan).map {
                ($0, .failed($1))
            }
            var isContended = false
            for (id, version) in plan.candidates {
                var outcome = try await release(id, at: version, receipt, time: plan.time)
                // A failure can end without a new version of the Task.
                if case .failed = outcome,
                    try await RefusalFence(receipt.name, id, store).noteRefusal()
                {
                    outcome = try await release(id, at: version, receipt, time: plan.time)
                }
                if case .changed = outcome {
                    isContended = true
                } else {
                    outcomes.append((id, outcome))
                }
            }
            for (id, outcome) in outcomes {
                failed.removeAll { $0.id == id }
                if case .released(let order) = outcome { passed.append(order) }
                if case .failed(let report) = outcome { failed.append((id, report)) }
            }
            // An empty response tells the pharmacy that nothing is waiting.
            guard isContended, round + 1 < Self.roundsMax || passed.isEmpty else {
                let body: JSONValue = PrescriptionResponses.release(
                    passed: passed, failed: failed.flatMap(\.report), at: plan.time,
                    requestID: call.requestID)
                let notices = await store.exceptionWarnings(ofPharmacy: call.message.organisation)
                return FacadeResponse(200, store.warned(body, notices))
            }
        }
        throw ServiceError(
            .versionMismatch,
            "Other downloads took every prescription first, \(Self.roundsMax) times in a row. Send a new request"
        )
    }

    /// The entries for `failedPrescriptions`.
    func report(_ error: ServiceError, of id: PrescriptionID, _ read: PrescriptionRead? = nil)
        -> [JSONValue]
    {
        [PrescriptionsAPI.response(for: PrescriptionRead.failure(error, of: id, read, store)).body]
    }

    /// The prescription with this download's step. Nothing is stored.
    func released(
        _ stored: StoredPrescription, _ order: StoredMessage, _ read: PrescriptionRead,
        _ receipt: Receipt, at time: Int64
    ) throws -> (prescription: Prescription, received: Prescription.Received?) {
        var next = stored.prescription
        let received = call.received(receipt, at: time, for: next.patient, read.identity, store)
        try next.apply(received)
        try order.enforce(call.settings.refused, on: &next, law: store.law)
        try store.requireSamePatient(in: order, for: next, read.patient, call.settings)
        return (next, received)
    }

    private func release(_ id: PrescriptionID, at version: String, _ receipt: Receipt, time: Int64)
        async throws -> Outcome
    {
        do {
            return try await store.transact { () -> Outcome? in
                let (stored, read, done): (StoredPrescription, PrescriptionRead, Prescription?)
                switch try await PrescriptionRead(id, store).planned(
                    at: version, request: (receipt.name, receipt.digest), time: time, store)
                {
                case nil: return .changed
                case .forbidden(let stored, let moved)?:
                    try await passOver(stored, moved: moved)
                    return nil
                case .due(let found, let whole, let earlier)?:
                    (stored, read, done) = (found, whole, earlier)
                }
                guard let order = read.order else { throw StoredPrescription.orderMissing(id) }
                let (next, received) =
                    try done.map { ($0, nil) } ?? released(stored, order, read, receipt, at: time)
                let signature = try store.checkSignature(
                    of: order, next, read.patient, call.settings)
                if let report = signature.failure { return .failed(report) }
                if let received,
                    try await !StoredPrescription.commit(
                        next, after: received, replacing: stored, to: store)
                {
                    return nil
                }
                return .released(
                    signature.marking(
                        store.released(order, of: next, read.patient, read.window(of: call))))
            }
        } catch let error as ServiceError where error.status != 503 {
            // One bad prescription must not hold up the pharmacy's others.
            return .failed(report(error, of: id))
        }
    }

    /// Gives a new version to a planned Task whose release PDS forbids, so that an attempt which has read PDS at another
    /// time cannot release it either.
    private func passOver(_ stored: StoredPrescription, moved: Prescription?) async throws {
        _ = try await StoredPrescription.commit(
            moved ?? stored.prescription, after: nil, replacing: stored, to: store)
        if moved != nil {
            try await NominationFollower(store: store).follow(stored.prescription.id)
        }
    }
}
