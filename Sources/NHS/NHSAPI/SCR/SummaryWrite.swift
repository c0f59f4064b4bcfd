import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import RecordModel

/// A write to a patient's Summary Care Record. With an `X-Request-ID`, it is applied at most once.
struct SummaryWrite: Sendable {
    private let number: String
    private let receipt: Receipt?

    init(_ request: FacadeRequest, number: String, body: JSONValue) throws {
        self.number = number
        // The patient is part of the identity, because a partitioned base binds a receipt's key to one partition.
        receipt = try request.header("X-Request-ID").map {
            try Receipt(identity: ["scr", request.owner, $0.lowercased(), number], content: [body])
        }
    }

    /// Returns once this request, or an earlier copy of it, has been applied.
    ///
    /// - Parameter decide: reads the records, and gives the changes and the id of the resource that they write. It runs
    ///   again if one of their conditions fails.
    /// - Parameter decidesWithoutWriting: the first look for the receipt then takes no round, since the commit requires
    ///   its absence and a refusal looks again.
    func applyOnce(
        to store: ResourceStore, decidesWithoutWriting: Bool = false,
        _ decide: () async throws -> (changes: ResourceStore.Changes, id: String)
    ) async throws {
        store.noteWrite(nhsNumber: number)
        var mayBeApplied: Bool = true
        if decidesWithoutWriting, store.canReadLocally, let key = receipt?.key {
            mayBeApplied = try await store.readLocally { try $0.version(of: key) != nil }
        }
        try await store.transact { () -> Void? in
            if mayBeApplied, try await isApplied(in: store) { return () }
            mayBeApplied = true
            var decision: (changes: ResourceStore.Changes, id: String)
            do { decision = try await decide() } catch let refusal as ServiceError {
                // A copy of the request may have committed since the receipt was read.
                if try await isApplied(in: store) { return () }
                throw refusal
            }
            receipt?.add(to: &decision.changes, id: decision.id)
            if try await store.commit(decision.changes) != nil { return () }
            return nil
        }
    }

    private func isApplied(in store: ResourceStore) async throws -> Bool {
        guard let receipt else { return false }
        return try await store.read { try receipt.outcome(in: $0) != nil }
    }
}
