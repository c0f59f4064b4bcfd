import Primitives

extension ShardMap {
    /// Why a split or merge cannot begin.
    package struct Refusal: Error, Hashable, Sendable, CustomStringConvertible {
        package var description: String
    }

    /// - Parameter key: the first key of the upper half.
    package func splitting(at key: Bytes) throws(Refusal) -> ShardMap {
        try checkBoundary(key)
        let old = shard(of: key).keys
        return try filling([
            KeyInterval(lower: old.lower, upper: key), KeyInterval(lower: key, upper: old.upper),
        ])
    }

    /// For a keyspace that does not exist yet. Its shards are numbered in key order.
    ///
    /// - Parameter keys: the first key of each shard but the first, in any order.
    package func presplit(at keys: [Bytes]) throws(Refusal) -> ShardMap {
        guard keys.count < Self.shardsMax else {
            throw Refusal(
                description:
                    "a keyspace can have at most \(Self.shardsMax) shards, so at most \(Self.shardsMax - 1) split keys, not \(keys.count)"
            )
        }
        // Keys may name patients, so an error gives the position.
        for (index, key) in keys.enumerated() {
            guard !key.isEmpty else {
                throw Refusal(description: "split key \(index + 1) is empty")
            }
            if let first = keys[..<index].firstIndex(of: key) {
                throw Refusal(description: "split keys \(first + 1) and \(index + 1) are the same")
            }
            do throws(Refusal) { try checkBoundary(key) } catch {
                throw Refusal(description: "split key \(index + 1): \(error)")
            }
        }
        let lowers: [Bytes] = [[]] + keys.sorted { $0.lexicographicallyPrecedes($1) }
        var next = self
        next.shards = lowers.indices.map {
            Shard(
                number: UInt32($0 + 1),
                keys: KeyInterval(lower: lowers[$0], upper: lowers.dropFirst($0 + 1).first))
        }
        next.nextNumber = UInt32(lowers.count + 1)
        return next
    }

    private func checkBoundary(_ key: Bytes) throws(Refusal) {
        guard key.count <= Self.boundaryBytesMax else {
            throw Refusal(description: "a split key has at most \(Self.boundaryBytesMax) bytes")
        }
        guard shard(of: key).keys.lower != key else {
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
