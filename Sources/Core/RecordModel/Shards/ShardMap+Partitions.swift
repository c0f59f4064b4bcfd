/// A partitioned FHIR base has shards that never change. Each partition may hold any key: the FHIR layer decides
/// which one does (docs/formats/fhir-records.md).
extension ShardMap {
    package static let partitionCounts: ClosedRange<Int> = 2...256

    package var isPartitionedBase: Bool { keyspace.isFHIR }

    package init?(base: KeyspaceID, partitions: Int, incarnation: UInt64, replicas: Int) {
        guard base.isFHIR, base.isPlaced, Self.partitionCounts.contains(partitions) else {
            return nil
        }
        self.init(
            keyspace: base, incarnation: incarnation, replicas: replicas, partition: .wholeKey,
            splitBytes: 0)
        shards = (1...partitions).map { Shard(number: UInt32($0), keys: .everything) }
        nextNumber = UInt32(partitions + 1)
    }
}
