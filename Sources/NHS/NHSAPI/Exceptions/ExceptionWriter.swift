import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// Brings the stored exceptions of some prescriptions up to date. Any member may do so at any time.
///
/// A write cannot compare the Task and the Patient, which may be in other groups. So each write is followed by another
/// review, and the work ends only with one that agrees with the stored record.
struct ExceptionWriter {
    /// The prescriptions that are also moved to their patient's present pharmacy.
    enum Moves { case none, merged, all }

    let store: ResourceStore
    let standard: ExceptionStandard

    init(_ store: ResourceStore) async throws {
        (self.store, standard) = (store, try await store.exceptionStandard())
    }

    /// - Parameter keys: of records, rows and timers that exist. Those that nothing accounts for are deleted.
    /// - Parameter verified: as for `PrescriptionReview.all`.
    func update(
        _ ids: [PrescriptionID] = [], seen keys: [Bytes] = [], moving: Moves = .none,
        verified: [PrescriptionID: Revision] = [:]
    ) async throws {
        var rows: [PrescriptionID?: [Bytes]] = Dictionary(grouping: keys, by: ExceptionKey.id(in:))
        var rest = Array(Set(ids + rows.keys.compactMap(\.self)))
        var writes: [Operation] = (rows[nil] ?? []).map {
            .deleteRange(DeleteRangeRequest(range: .key($0)))
        }
        let signatures = KnownSignatures()
        var written: [PrescriptionID: PrescriptionReview] = [:]
        for round in 0..<ResourceStore.attemptsMax {
            let reviews = try await store.reviews(
                of: rest, by: standard, knowing: signatures, after: written, verified: verified)
            rest = []
            for review in reviews {
                if round == 0, moving != .none,
                    review.isMisplaced(at: standard.now, onlyIfMerged: moving == .merged)
                {
                    try await move(review.id)
                }
                let seen = (rows[review.id] ?? []).filter { $0 != ExceptionKey.record(review.id) }
                guard let update = review.update(seen: seen) else { continue }
                writes.append(.txn(update))
                rest.append(review.id)
                written[review.id] = review
            }
            guard !writes.isEmpty else { return }
            _ = try await store.serviceCaller.execute(TxnRequest(success: writes))
            (writes, rows) = ([], [:])
        }
        throw ServiceError.contended
    }

    /// Calls `body` with each page of the patients' prescriptions, without those that expired long ago.
    func forEachPage(of patients: [String], _ body: ([PrescriptionID]) async throws -> Void)
        async throws
    {
        let search = Prescription.search(patients: patients, validAt: standard.earliestExpiry)
        var page: String?
        repeat {
            let found = try await store.search("Task", search + [("_count", "100")], page: page)
            try await body(found.resources.compactMap { StoredPrescription.id(of: $0.key) })
            page = found.next
        } while page != nil
    }

    /// A Task that cannot be written must not stop the lists. It becomes `uncollected` in time.
    private func move(_ id: PrescriptionID) async throws {
        do { try await NominationFollower(store: store).follow(id) } catch let failure
            as FHIRFailure where !failure.isTransient
        {
            store.serviceCaller.exceptions.failedMoves.add()
        }
    }
}
