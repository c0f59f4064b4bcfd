import FHIRDatabase
import FHIRSearch
import Primitives

/// The queues and notes of a service, as `Database` has them. They hold no content of resources.
extension ResourceStore {
    package func queue(of pharmacy: String, at now: Int64, excluding: [Bytes], withRechecks: Bool)
        async throws(FHIRFailure) -> [PharmacyQueue.Reason?: [PharmacyQueue.Entry]]
    {
        try await service.db.queue(
            of: pharmacy, at: now, excluding: excluding, withRechecks: withRechecks)
    }

    package func deferEntries(_ entries: [PharmacyQueue.Entry], of pharmacy: String)
        async throws(FHIRFailure)
    {
        try await service.db.deferEntries(entries, of: pharmacy)
    }

    package func notes(named name: String, adding text: Bytes? = nil, onlyIfFirst: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        try await service.db.notes(named: name, adding: text, onlyIfFirst: onlyIfFirst)
    }
}
