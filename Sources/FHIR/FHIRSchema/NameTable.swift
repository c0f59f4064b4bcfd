/// A hash table from names to values that compares bytes.
///
/// `Dictionary` compares strings by canonical equivalence, so U+212A KELVIN SIGN would match "K",
/// and its keyed hash is slow. Only trusted names are inserted here, so a plain hash is safe.
struct NameTable<Value: Sendable>: Sendable {
    private struct Slot {
        var hash: UInt32 = 0
        /// An index into `names` and `values`; negative if the slot is free.
        var index: Int32 = -1
    }

    private var slots: [Slot]
    private let names: [String]
    private let values: [Value]

    /// If a name occurs twice, lookups return its first value.
    init(_ entries: [(String, Value)] = []) {
        names = entries.map { $0.0 }
        values = entries.map { $0.1 }
        var capacity = 2
        while capacity <= entries.count * 2 { capacity *= 2 }
        slots = Array(repeating: Slot(), count: capacity)
        for (index, name) in names.enumerated() {
            let hash = Self.hash(name)
            var at = Int(hash) & (capacity - 1)
            while slots[at].index >= 0 { at = (at + 1) & (capacity - 1) }
            slots[at] = Slot(hash: hash, index: Int32(index))
        }
    }

    subscript(name: String) -> Value? {
        let hash = Self.hash(name)
        var at = Int(hash) & (slots.count - 1)
        while case let slot = slots[at], slot.index >= 0 {
            // The stored names are ASCII, so an equivalent name of the same length is identical.
            if slot.hash == hash, case let index = Int(slot.index),
                names[index].utf8.count == name.utf8.count, names[index] == name
            {
                return values[index]
            }
            at = (at + 1) & (slots.count - 1)
        }
        return nil
    }

    /// FNV-1a.
    private static func hash(_ name: String) -> UInt32 {
        var name = name
        return name.withUTF8 { bytes in
            var hash: UInt32 = 2_166_136_261
            var at = 0
            while at < bytes.count {
                hash = (hash ^ UInt32(bytes[at])) &* 16_777_619
                at += 1
            }
            return hash
        }
    }
}
