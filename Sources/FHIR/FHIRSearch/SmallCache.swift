/// A dictionary that holds its first entry inline. Most requests concern one patient, and then it neither allocates
/// nor hashes.
struct SmallCache<Key: Hashable, Value> {
    private var firstKey: Key?
    private var firstValue: Value?
    private var others: [Key: Value] = .init()

    var count: Int { firstKey == nil ? 0 : 1 + others.count }

    subscript(key: Key) -> Value? {
        guard let firstKey else { return nil }
        return firstKey == key ? firstValue : others[key]
    }

    mutating func set(_ value: Value, for key: Key) {
        if let firstKey, firstKey != key {
            others[key] = value
        } else {
            firstKey = key
            firstValue = .some(value)
        }
    }
}

extension SmallCache: Sendable where Key: Sendable, Value: Sendable {}
