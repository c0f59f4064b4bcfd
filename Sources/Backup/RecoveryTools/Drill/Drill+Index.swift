import FHIRSearch
import Primitives
import RecordModel
import RecordStore

extension Drill {
    private struct Comparison: Sendable {
        var entries = 0
        var differing = 0
    }

    /// A restore trusts the point's index entries, so the drill derives each of them again.
    func checkIndex(of source: any RestoreSource) async throws {
        var (entries, faults) = (0, [String]())
        for keyspace in source.keyspaces {
            let found = try await compareIndex(of: keyspace, source)
            entries += found.entries
            if found.differing > 0 { faults.append("\(found.differing) in \(keyspace.id)") }
        }
        guard entries > 0 else { return }
        record(
            "FHIR index", faults.isEmpty ? .pass : .fail, principle: 3,
            faults.isEmpty
                ? "All \(entries) index entries of the point agree with their resources."
                : "Index entries of the point differ from their resources: \(faults.joined(separator: ", ")). Run $reindex on the source and take a new point; run it also after any restore of this point."
        )
    }

    private func compareIndex(of keyspace: RestoredKeyspace, _ source: any RestoreSource)
        async throws -> Comparison
    {
        var (index, total) = (ShardLoader.Index?.none, Comparison())
        let entries = try await keyspace.index?.entries(of: keyspace.id, workspace) {
            index = Reindexing.index(of: $0)
            return !$0.isOutdated(at: .latest)
        }
        guard let entries, let index else { return total }
        let batches = RowBatches(
            try source.rows(of: keyspace.id, skippingThrough: nil), after: nil, bytesTarget: 4 << 20
        )
        try await OrderedJobs.run { jobs in
            while let batch = try await batches.next() {
                let archived = try entries.entries(for: batch)
                jobs.start {
                    try Self.compare(archived, with: batch, index)
                } then: {
                    total.entries += $0.entries
                    total.differing += $0.differing
                }
                try await jobs.collect(leaving: GroupBuild.jobsMax - 1)
                workspace.progress("checking the index of \(keyspace.id)", total.entries, of: 0)
            }
        }
        return total
    }

    private static func compare(
        _ archived: PackedRows, with batch: ShardLoader.Batch, _ index: ShardLoader.Index
    ) throws -> Comparison {
        var found = Comparison()
        try archived.findingEntries { find in
            try batch.forEach { _, row, isCurrent in
                guard isCurrent, let entry = try find(row), let record = try row.record() else {
                    return
                }
                var stored: [Bytes] = []
                try entry.forEachTerm { stored.append(Bytes($0)) }
                found.entries += 1
                if stored != index.terms(record).terms {
                    found.differing += 1
                }
            }
        }
        return found
    }
}
