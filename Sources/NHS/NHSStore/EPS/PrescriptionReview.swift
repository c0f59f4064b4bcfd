import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel

/// The exceptions that a prescription has now, beside those that are stored for it.
package struct PrescriptionReview: Sendable {
    /// Why an open prescription with this order and patient cannot be released; nil if it can.
    package typealias Obstacle =
        @Sendable (Prescription, StoredMessage, ResolvedPatient, _ isVerified: Bool) ->
        PrescriptionException.Cause?

    /// Of one view.
    private static let batchMax = 25

    package let id: PrescriptionID
    package private(set) var exceptions: [PrescriptionException] = []
    private var stored: StoredPrescription?
    /// The Task, if it cannot be read as a prescription.
    private var damaged: Record?
    private var patient = ResolvedPatient.unknown
    /// The version of the order that was judged; nil if it is missing or damaged, or the prescription is held.
    private var orderVersion: Revision?
    /// The verdict relies on the check of the signature by the request that wrote the Task.
    private var isVerified: Bool = false
    private var old: ExceptionRecord?
    private var oldVersion: Revision?
    /// The rows of `old` that exist.
    private var oldRows: Set<Bytes> = []
    private var new: ExceptionRecord

    /// In the order of the IDs. It is not audited.
    ///
    /// - Parameter earlier: reviews by the same standard. One's verdict is kept if its Task, order and patient are unchanged.
    /// - Parameter verified: the versions of Tasks that were written by a request that had verified the order's signature.
    package static func all(
        _ ids: [PrescriptionID], by standard: ExceptionStandard, _ obstacle: Obstacle?,
        after earlier: [PrescriptionID: PrescriptionReview], verified: [PrescriptionID: Revision],
        _ store: ResourceStore
    ) async throws -> [PrescriptionReview] {
        var reviews: [PrescriptionReview] = []
        for start in stride(from: 0, to: ids.count, by: batchMax) {
            let batch = Array(ids[start...].prefix(batchMax))
            do {
                reviews += try await store.read { view in
                    try batch.map {
                        try Self(
                            $0, standard, obstacle, earlier[$0], verified: verified[$0],
                            isDamaged: false, in: view)
                    }
                }
            } catch  where error is ServiceError || (error as? FHIRFailure)?.isTransient == false {
                // A cancelled read can fail in the same way.
                try Task.checkCancellation()
                // One bad prescription or patient must not stop the others.
                guard batch.count == 1 else {
                    for id in batch {
                        reviews += try await all(
                            [id], by: standard, obstacle, after: earlier, verified: verified, store)
                    }
                    continue
                }
                reviews.append(
                    try await store.read {
                        try Self(
                            batch[0], standard, nil, nil, verified: nil, isDamaged: true, in: $0)
                    })
            }
        }
        return reviews
    }

    private init(
        _ id: PrescriptionID, _ standard: ExceptionStandard, _ obstacle: Obstacle?,
        _ earlier: PrescriptionReview?, verified: Revision?, isDamaged: Bool, in view: FacadeView
    ) throws {
        self.id = id
        new = ExceptionRecord(id: id, prescriber: "")
        var unchanged: PrescriptionReview?
        if !isDamaged {
            if let version = earlier?.stored?.version, earlier?.orderVersion != nil,
                try StoredPrescription.hold(on: id, in: view) == nil,
                try view.version(of: StoredPrescription.key(id)) == version
            {
                unchanged = earlier
            }
            stored = try unchanged?.stored ?? StoredPrescription(id, in: view)
        }
        if let number = stored?.prescription.patient {
            patient = try view.relative(number, withDetails: obstacle != nil)
        }
        // This run only collects the patients of the batch.
        if view.willRunAgain { return }
        try readRecord(in: view)
        if isDamaged {
            try noteDamage(in: view)
        } else if let stored {
            // Another review may have found a later revocation. Only a new check may end that exception.
            let hasNoFault: Bool = old?.entries.contains { $0.kind != .notNominated } != true
            isVerified = hasNoFault && verified == stored.version
            // An identity has the Patients' versions, or else their details.
            if let unchanged, isVerified || !unchanged.isVerified,
                unchanged.patient.identity == patient.identity,
                try view.version(of: Self.orderKey(of: stored)) == unchanged.orderVersion
            {
                exceptions = unchanged.exceptions
                orderVersion = unchanged.orderVersion
                new.prescriber = unchanged.new.prescriber
                new.reviewTime = unchanged.new.reviewTime
            } else {
                try judge(stored, standard, obstacle, in: view)
            }
        }
        new.entries = exceptions.map { [new] in new.entry(for: $0, at: standard.now) }
    }

    private mutating func readRecord(in view: FacadeView) throws {
        let record: Record? = try view.record(ExceptionKey.record(id))
        oldVersion = record?.modRevision
        if let record { old = ExceptionRecord(id, value: record.value) }
        oldRows = try (old?.rows ?? []).filter { try view.version(of: $0) != nil }
        // An ID has its prescriber's code, with zeros before a short one.
        let coded = String(id.text.dropFirst(7).prefix(6).drop { $0 == "0" })
        new = old ?? ExceptionRecord(id: id, prescriber: coded.isEmpty ? "000000" : coded)
        new.reviewTime = nil
    }

    private static func orderKey(of stored: StoredPrescription) -> Bytes {
        KeptResource.key("Bundle", stored.prescription.steps[0].request?.bundle ?? "")
    }

    private mutating func judge(
        _ found: StoredPrescription, _ standard: ExceptionStandard, _ obstacle: Obstacle?,
        in view: FacadeView
    ) throws {
        let prescription: Prescription = found.prescription
        let status: Prescription.Status = prescription.currentIssue(at: standard.now).status
        var fault: PrescriptionException.Cause?
        if try StoredPrescription.hold(on: id, in: view) != nil {
            fault = .recoveryHold
        } else if status.isWaiting || status.isHeld && !isVerified, let obstacle,
            let message = try StoredMessage.intact(of: prescription.steps[0], in: view)
        {
            orderVersion = message.resource.version
            fault = obstacle(prescription, message, patient, isVerified)
        } else if let order = try view.unscreened.record(Self.orderKey(of: found)),
            order.matchesChecksum
        {
            orderVersion = order.modRevision
        } else {
            fault = .damaged
        }
        exceptions = standard.exceptions(of: prescription, patient: patient.identity, fault: fault)
        new.prescriber = ExceptionRecord.text(of: prescription.steps[0].sender)
        new.reviewTime = standard.reviewTime(
            of: prescription, patient: patient.identity, fault: fault,
            written: Int64(clamping: found.resource.timestamp.microseconds / 1_000))
    }

    private mutating func noteDamage(in view: FacadeView) throws {
        let key: Bytes = StoredPrescription.key(id)
        guard let task = try view.unscreened.record(key),
            try !view.holds(on: key).reasons.contains(.erasure)
        else { return }
        damaged = task
        exceptions = [PrescriptionException(.stranded, .damaged, issue: 1)]
    }

    /// Whether the Task is in another queue than that of the pharmacy which the patient now nominates.
    ///
    /// - Parameter onlyIfMerged: the new pharmacy's download finds all others by itself.
    package func isMisplaced(at now: Int64, onlyIfMerged: Bool) -> Bool {
        guard let prescription = stored?.prescription else { return false }
        return prescription.renominated(for: patient.identity, at: now)?.nominatedCode != nil
            && (!onlyIfMerged || patient.identity?.current != prescription.patient)
    }

    /// The write that brings the stored records up to date, unless another has changed them; nil if they agree.
    ///
    /// - Parameter seen: rows of this prescription that exist, although its record may not account for them.
    package func update(seen: [Bytes] = []) -> TxnRequest? {
        let (key, rows, present) = (ExceptionKey.record(id), new.rows, oldRows.union(seen))
        var puts: [(key: Bytes, value: Bytes)] = rows.subtracting(present).map { ($0, []) }
        var deletions = Array(present.subtracting(rows))
        if new.isEmpty {
            if oldVersion != nil { deletions.append(key) }
        } else if new != old {
            puts +=
                [(key, new.value)] + new.events(since: old).map { ($0.key, $0.data.serialized()) }
        }
        guard !puts.isEmpty || !deletions.isEmpty else { return nil }
        return TxnRequest(
            compares: (oldVersion.map(Precondition.version) ?? .absent).compares(key),
            success: puts.map { .put(PutRequest(key: $0.key, value: $0.value)) }
                + deletions.map { .deleteRange(DeleteRangeRequest(range: .key($0))) })
    }
}

/// One organisation's list, as one caller sees it.
package struct ExceptionReader: Sendable {
    /// An ODS code, or `ExceptionKey.everybody`.
    package let organisation: String
    /// False for an administrator who lacks the organisation's role.
    let isMember: Bool

    package init(organisation: String, isMember: Bool) {
        (self.organisation, self.isMember) = (organisation, isMember)
    }
}

extension PrescriptionReview {
    /// The response's form of a row, which is audited as a read of the prescription; nil if the row is out of date.
    package func entry(
        _ row: ExceptionKey.Row, for reader: ExceptionReader, withAcknowledged: Bool,
        _ store: ResourceStore
    ) -> JSONValue? {
        guard
            let index = indices(of: row.kind, for: reader, store).first(where: {
                exceptions[$0].issue == row.issue
            })
        else { return nil }
        let (exception, entry) = (exceptions[index], new.entries[index])
        let isAcknowledged: Bool = entry.isAcknowledged(for: reader.organisation)
        guard withAcknowledged || !isAcknowledged else { return nil }
        if let stored { store.cite(stored.resource) }
        if let damaged { store.cite(damaged) }
        let mayLocate: Bool = store.mayLocate(patient)
        let pharmacy: String? = exception.pharmacy.map(ExceptionRecord.text)
        let number: String? = stored.map {
            patient.identity?.currentNumber ?? $0.prescription.patient
        }
        let since: String = Moment.instant(microseconds: UInt64(clamping: entry.since) * 1_000)
        let members: JSONValue = [
            "prescriptionId": .string(id.text), "issue": .number("\(entry.issue)"),
            "kind": .string(entry.kind.rawValue), "cause": .string(entry.cause.rawValue),
            "message": .string(exception.message), "since": .string(since),
        ]
        let showsPharmacy: Bool = mayLocate || reader.isMember && pharmacy == reader.organisation
        return members.with("nhsNumber", number.map(JSONValue.string))
            .with("prescriber", mayLocate || reader.isMember ? .string(new.prescriber) : .none)
            .with("pharmacy", showsPharmacy ? pharmacy.map(JSONValue.string) : .none)
            .with("urgent", .bool(stored?.prescription.isUrgent == true))
            .with("acknowledged", .bool(isAcknowledged))
    }

    /// Acknowledges the entries of one kind, in all issues. `update` then stores that.
    ///
    /// - Returns: false if the reader's list has none.
    package mutating func acknowledge(
        _ kind: PrescriptionException.Kind, by reader: ExceptionReader, _ store: ResourceStore
    ) -> Bool {
        let found: [Int] = indices(of: kind, for: reader, store)
        for index in found where !new.entries[index].isAcknowledged(for: reader.organisation) {
            new.entries[index].acknowledgedBy.append(reader.organisation)
        }
        return !found.isEmpty
    }

    private func indices(
        of kind: PrescriptionException.Kind, for reader: ExceptionReader, _ store: ResourceStore
    ) -> [Int] {
        new.entries.indices.filter { index in
            guard new.entries[index].kind == kind else { return false }
            // Being on a pharmacy's list locates the patient.
            return [ExceptionKey.everybody, new.prescriber].contains(reader.organisation)
                || new.entries[index].holder == reader.organisation
                    && (reader.isMember || store.mayLocate(patient))
        }
    }
}
