import Primitives
import RecordModel

/// A batch's writes and conditions, by shard. A condition on a term concerns every shard.
package struct BatchDivision: Sendable {
    package private(set) var parts: [UInt32: RecordBatch] = [:]
    /// The shard of the lowest written key. A split or merge keeps a token's response with that key.
    package let decider: UInt32
    /// The shard of each write.
    let owners: [UInt32]
    /// For each write of a part and then each check: its index in the whole batch, and the condition that it stands for.
    private var origins: [UInt32: [(write: Int, condition: Int?)]] = [:]

    /// - Parameter batch: a valid one.
    package init(_ batch: RecordBatch, _ map: ShardMap) {
        owners = batch.writes.map { map.shard(of: $0.key).number }
        var first: Bytes = []
        if case .keys(let range) = batch.checks.first?.scope { first = range.lower }
        decider =
            map.shard(of: batch.writes.map(\.key).min { $0.lexicographicallyPrecedes($1) } ?? first)
            .number
        for (index, write) in batch.writes.enumerated() {
            parts[owners[index], default: RecordBatch([])].writes.append(write)
            origins[owners[index], default: []].append((index, nil))
        }
        for (index, write) in batch.writes.enumerated() {
            for case (let condition, let term?) in write.conditions.map(\.term).enumerated() {
                for shard in map.shards where shard.number != owners[index] {
                    add(RecordCheck(.term(term)), to: shard, for: (index, condition))
                }
            }
        }
        for (index, check) in batch.checks.enumerated() {
            var shards = map.shards
            if case .keys(let range) = check.scope { shards = map.shards(of: KeyInterval(range)) }
            for shard in shards { add(check, to: shard, for: (batch.writes.count + index, nil)) }
        }
    }

    private mutating func add(
        _ check: RecordCheck, to shard: ShardMap.Shard, for origin: (Int, Int?)
    ) {
        parts[shard.number, default: RecordBatch([])].checks.append(
            RecordCheck(
                check.scope, expected: check.expected.filter { shard.keys.contains($0.key) }))
        origins[shard.number, default: []].append(origin)
    }

    /// The first of the parts' failures, with the indices of the whole batch.
    func outcome(of failures: [UInt32: PartResult]) -> BatchAnswer.Outcome? {
        var conflicts: [WriteConflict] = []
        for case (let shard, .batch(let outcome)) in failures.sorted(by: { $0.key < $1.key }) {
            guard case .conflict(var conflict) = outcome else { return outcome }
            guard let origin = origins[shard]?.dropFirst(conflict.write).first else { return nil }
            conflict.write = origin.write
            // The written key is in another shard, so its revision is not known.
            if let condition = origin.condition {
                (conflict.condition, conflict.modRevision) = (condition, .none)
            }
            conflicts.append(conflict)
        }
        return conflicts.min { ($0.write, $0.condition) < ($1.write, $1.condition) }.map {
            .conflict($0)
        }
    }
}
