import RecordModel
import RecordStore
import RecoveryRepository
import RecoveryRestore

extension Drill {
    /// A restore derives only a sample of the point's index entries before it opens, so the drill derives them all.
    func checkIndex(of source: any RestoreSource) async throws {
        let indexed = source.keyspaces.filter { $0.index != nil }
        let builder = GroupBuilder(
            source, settings: source.settings, level: .latest,
            meter: RestoreMeter(indexed, "checking the search index", workspace: workspace),
            workspace)
        var (entries, faults) = (0, [String]())
        for keyspace in indexed {
            let build = try await builder.begin(keyspace, sample: .max)
            guard let archive = build.archive else { continue }
            try await OrderedJobs.run { jobs in
                let batches = try build.batches()
                while let batch = try await batches.next() {
                    try await build.start(batch, in: jobs, store: { _ in }, then: {})
                }
            }
            let audit = try await build.audit(archive)
            entries += audit.join.compared
            if let fault = audit.fault { faults.append("in \(keyspace.id), \(fault)") }
        }
        guard entries > 0 || !faults.isEmpty else { return }
        record(
            "FHIR index", faults.isEmpty ? .pass : .fail, principle: 3,
            faults.isEmpty
                ? "All \(entries) index entries of the point agree with their resources."
                : "The index of the point is wrong: \(faults.joined(separator: "; ")). Run $reindex on the source and take a new point. A restored cluster repairs its index by itself."
        )
    }
}
