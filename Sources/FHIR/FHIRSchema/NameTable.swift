import JSON

/// A hash table from names to values that compares bytes.
///
/// `Dictionary` compares strings by canonical equivalence, so U+212A KELVIN SIGN would match "K",
/// and its keyed hash is slow. Only trusted names are inserted here, so a plain hash is safe.
struct NameTable<Value: Sendable>: Sendable {
    /// An optional entry would be copied for each test.
    private struct Entry {
        var isUsed: Bool = false
        var hash: UInt32 = 0
        var name: String = ""
        var value: Value?
    }

    /// One array, since threads contend for the reference count of each that a lookup uses.
    private var slots: [Entry]

    /// If a name occurs twice, lookups return its first value.
    init(_ entries: [(String, Value)] = []) {
        var capacity = 2
        while capacity <= entries.count * 3 / 2 { capacity *= 2 }
        slots = Array(repeating: Entry(), count: capacity)
        for (name, value) in entries {
            let hash = Self.hash(name)
            var at = Int(hash) & (capacity - 1)
            while slots[at].isUsed { at = (at + 1) & (capacity - 1) }
            slots[at] = Entry(isUsed: true, hash: hash, name: name, value: value)
        }
    }

    subscript(name: String) -> Value? {
        let hash = Self.hash(name)
        var at = Int(hash) & (slots.count - 1)
        while slots[at].isUsed {
            if slots[at].hash == hash, sameScalars(slots[at].name, name) { return slots[at].value }
            at = (at + 1) & (slots.count - 1)
        }
        return nil
    }

    /// FNV-1a.
    private static func hash(_ name: String) -> UInt32 {
        func hash(_ bytes: some Sequence<UInt8>) -> UInt32 {
            bytes.reduce(2_166_136_261) { ($0 ^ UInt32($1)) &* 16_777_619 }
        }
        return name.utf8.withContiguousStorageIfAvailable { hash($0) } ?? hash(name.utf8)
    }
}
