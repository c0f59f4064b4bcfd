import Primitives
import RecordModel

/// The derived terms that one command supplies, by key. A dictionary costs more to set up than a few keys cost to find.
struct SuppliedTerms {
    private var entries: [(key: Bytes, terms: DerivedTerms?)] = []
    private var places = RowPlaces()

    subscript(key: Bytes) -> DerivedTerms? {
        get {
            guard let place = place(of: key, places.hash(key)) else { return nil }
            return entries[place].terms
        }
        set {
            let hash: UInt32 = places.hash(key)
            if let place = place(of: key, hash) {
                entries[place].terms = newValue
            } else {
                places.add(entries.count, hash)
                entries.append((key: key, terms: newValue))
            }
        }
    }

    mutating func reserveCapacity(_ count: Int) { entries.reserveCapacity(count) }

    private func place(of key: Bytes, _ hash: UInt32) -> Int? {
        places.place(hash) { entries[$0].key == key }
    }
}
