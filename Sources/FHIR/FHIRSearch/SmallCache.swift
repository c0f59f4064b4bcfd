/// A dictionary that holds its first entry inline. Most requests concern one patient, and then it neither allocates
/// nor hashes.
struct SmallCache<Key: Hashable, Value> {
    private var first: (key: Key, value: Value)?
    private var others: [Key: Value] = .init()

    var count: Int { first == nil ? 0 : 1 + others.count }

    subscript(key: Key) -> Value? { first?.key == key ? first?.value : others[key] }

    mutating func set(_ value: Value, for key: Key) {
        if first == nil || first?.key == key { first = (key, value) } else { others[key] = value }
    }
}

extension SmallCache: Sendable where Key: Sendable, Value: Sendable {}
