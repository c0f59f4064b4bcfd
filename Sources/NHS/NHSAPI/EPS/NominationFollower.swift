import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// Moves prescriptions to the queue of the pharmacy that their patient now nominates in PDS.
///
/// A pharmacy's download does this first, for its patients whose records have changed since its stored cursor. The
/// cursor advances only after their prescriptions have moved, so any member can continue after a failure.
struct NominationFollower {
    /// Of changed patients. The next download continues.
    private static let pagesMax = 40

    let store: ResourceStore

    func collect(for pharmacy: String) async throws {
        let key = Bytes("$nominations/\(pharmacy)".utf8)
        // Without a readable cursor, all the pharmacy's patients are examined again.
        var cursor = try await store.read { view in
            try view.record(key).flatMap { try? JSONParser.parse($0.value) }?["cursor"]?.string
        }
        for _ in 0..<Self.pagesMax {
            let changed = try await store.nominations(of: pharmacy, after: cursor)
            guard let next = changed.cursor else { return }
            if !changed.numbers.isEmpty { try await collect(changed.numbers, for: pharmacy) }
            var changes = ResourceStore.Changes()
            // A concurrent download may set it back, which only repeats work.
            changes.put(record: key, ["cursor": .string(next)])
            _ = try await store.transact { try await store.commit(changes) }
            guard changed.hasMore else { return }
            cursor = next
        }
    }

    private func collect(_ patients: [String], for pharmacy: String) async throws {
        var page: String?
        repeat {
            let found = try await store.search(
                "Task",
                Prescription.search(patients: patients, validAt: store.milliseconds) + [
                    ("_count", "200")
                ], page: page)
            for prescription in found.resources.compactMap(StoredPrescription.prescription)
            where prescription.followsNomination
                && prescription.nominatedCode != OrganisationCode(pharmacy)
            {
                try await follow(prescription.id)
            }
            page = found.next
        } while page != nil
    }

    /// Ends with a read in which the prescription agrees with PDS. A nomination may change between a read and its
    /// commit, and the new pharmacy's cursor may have passed it by then.
    func follow(_ id: PrescriptionID) async throws {
        try await store.transact { () -> Void? in
            let read = try await PrescriptionRead(id, store)
            guard let stored = read.stored, read.order != nil,
                let next = stored.prescription.renominated(
                    for: read.identity, at: store.milliseconds)
            else { return () }
            _ = try await StoredPrescription.commit(next, after: nil, replacing: stored, to: store)
            return nil
        }
    }
}
