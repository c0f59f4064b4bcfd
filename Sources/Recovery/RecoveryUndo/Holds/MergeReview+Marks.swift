import FHIRSearch
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SpineClient

extension MergeReview {
    /// Marks the patients of each join, so that their records say that they may have another person's data. It may be repeated.
    package func placeMarks(on cluster: any ClusterAccess) async throws {
        var bases: Set<KeyspaceID> = []
        try forEach { bases.insert($0.group.whole) }
        for base in bases.sorted() {
            try await cluster.run(keyspace: base.name) { client in
                let next: () throws -> Write? = try reader()
                var batch: [RecoveryHold] = []
                while let write = try next() {
                    if write.group.whole == base { batch += write.marks }
                    guard batch.count >= RecoveryHold.batchMax else { continue }
                    try await client.place(marks: batch)
                    batch = []
                }
                try await client.place(marks: batch)
            }
        }
    }
}

extension MergeReview.Write {
    var marks: [RecoveryHold] {
        let version = RecordVersion(
            key: key, modRevision: Revision(revision), subRevision: 0,
            timestamp: HybridTimestamp(microseconds: time.microseconds), kind: .deletion,
            actor: actor)
        return join.patients.map { RecoveryHold(.wrongMerge, on: $0, for: version) }
    }
}
