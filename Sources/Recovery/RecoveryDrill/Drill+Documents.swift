import BackupRepository
import Cryptography
import Primitives
import RecoveryRepository
import RecoveryRestore

extension Drill {
    /// The drill has no bucket, so it opens the copies without storing them.
    func checkDocuments(_ plan: RestorePlan, _ chain: Chain) async throws {
        let entries: [Chain.Entry] = plan.manifestsToRestore.filter { $0.documents > 0 }
        guard !entries.isEmpty else { return }
        var census = try await DocumentCensus(of: entries, in: chain, workspace)
        var problems: [BackupProblem] = try await census.verify(readsContent: true).problems
        for entry in entries {
            for archived in try await chain.manifest(of: entry).keyspaces.compactMap(\.documents) {
                var packed = PackedDocuments(
                    archived, in: chain.store, identities: settings.identities)
                problems += try await packed.problems(of: entry)
            }
        }
        let count: Int = entries.reduce(0) { $0 + $1.documents }
        record(
            "Documents", problems.isEmpty ? .pass : .fail, principle: 3,
            problems.isEmpty
                ? "Each of the backup's copies of documents, \(count) in all, has its digest. The RTO leaves out the time to put them into a bucket."
                : problems.prefix(5).map(\.description).joined(separator: "; "))
    }
}
