import FHIRDatabase
import Primitives

/// A service's own work and notes, as `Database` has them. They must return no content of resources.
extension ResourceStore {
    package func runInEachPartition<Work: PartitionWork>(_ work: Work) async throws(FHIRFailure)
        -> [Work.Reply]
    {
        try await service.db.runInEachPartition { _ in work }
    }

    package func runInRegistry<Work: PartitionWork>(_ work: Work) async throws(FHIRFailure)
        -> Work.Reply
    {
        try await service.db.runInRegistry(work)
    }

    package func notes(named name: String, adding text: Bytes? = nil, onlyIfFirst: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        try await service.db.notes(named: name, adding: text, onlyIfFirst: onlyIfFirst)
    }
}
