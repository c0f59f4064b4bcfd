import Primitives

extension ShardMap {
    /// Why a split or merge cannot begin.
    package struct Refusal: Error, Hashable, Sendable, CustomStringConvertible {
        package var description: String
    }

    /// - Parameter key: the first key of the upper half.
    package func splitting(at key: Bytes) throws(Refusal) -> ShardMap {
        let old = shard(of: key).keys
        guard key.count <= Self.boundaryBytesMax else {
            throw Refusal(description: "a split key has at most \(Self.boundaryBytesMax) bytes")
        }
        guard old.lower != key else {
            throw Refusal(description: "a shard begins at this key already")
        }
        let boundary = partition.boundary(atOrBelow: key)
        guard boundary == key else {
            throw Refusal(
                description:
                    "the key is inside a partition; split at its first \(boundary.count) bytes")
        }
        guard shards.count < Self.shardsMax else {
            throw Refusal(description: "a keyspace can have at most \(Self.shardsMax) shards")
        }
        return try filling([
            KeyInterval(lower: old.lower, upper: key), KeyInterval(lower: key, upper: old.upper),
        ])
    }

    /// Merges a shard with the next one in key order.
    package func merging(_ number: UInt32) throws(Refusal) -> ShardMap {
        guard let index = shards.firstIndex(where: { $0.number == number }) else {
            throw Refusal(description: "keyspace \(keyspace) has no shard \(number)")
        }
        guard index + 1 < shards.count else {
            throw Refusal(
                description: "shard \(number) is the last, and has no next shard to merge with")
        }
        guard shards.reduce(2, { $0 + $1.origins.count }) <= Self.originsMax else {
            throw Refusal(
                description:
                    "the keyspace keeps history from \(Self.originsMax) earlier shards, which is the limit"
            )
        }
        return try filling([
            KeyInterval(lower: shards[index].keys.lower, upper: shards[index + 1].keys.upper)
        ])
    }

    private func filling(_ intervals: [KeyInterval]) throws(Refusal) -> ShardMap {
        guard targets.isEmpty else {
            throw Refusal(description: "a split or merge of keyspace \(keyspace) is in progress")
        }
        var next = self
        next.targets = zip(nextNumber..., intervals).map(Shard.init)
        next.nextNumber += UInt32(intervals.count)
        next.failure = ""
        return next
    }

    package func aborted(because reason: String) -> ShardMap {
        var next = self
        (next.targets, next.failure) = ([], String(reason.prefix(300)))
        return next
    }

    /// The map in which the targets serve.
    ///
    /// - Parameter points: the last revision of each source, and the history floor of its copy.
    package func completed(_ points: [UInt32: (revision: Revision, floor: Revision)]) -> ShardMap {
        let sources = sources
        let joined = points.values.map(\.revision).max() ?? .none
        let lowest = points.values.map(\.floor).min() ?? .none
        let origins = sources.flatMap { source in
            let floor = points[source.number]?.floor ?? .none
            var own =
                source.origins.isEmpty
                ? [Origin(keys: source.keys, floor: floor, joined: .none)] : source.origins
            for index in own.indices { own[index].floor = max(own[index].floor, floor) }
            own[0].joined = joined
            return own
        }
        var next = self
        next.shards.removeAll(where: sources.contains)
        for var target in targets {
            for var origin in origins {
                guard let keys = origin.keys.intersection(target.keys) else { continue }
                origin.keys = keys
                // No read reaches below the shard's own floor, so an older merge no longer matters.
                if let last = target.origins.last, origin.joined <= lowest,
                    last.floor == origin.floor
                {
                    target.origins[target.origins.count - 1].keys.upper = keys.upper
                } else {
                    target.origins.append(origin)
                }
            }
            next.shards.append(target)
        }
        next.shards.sort { $0.keys.lower.lexicographicallyPrecedes($1.keys.lower) }
        (next.targets, next.retired) = ([], retired + sources.map(\.number))
        return next
    }
}
