import Primitives

/// Rows in the order in which their keys were written first: hashes decide nothing.
///
/// Invariant: each key stands in `entries` once, and `places` finds it there.
struct PendingRows {
    enum Row {
        /// Also of a key whose writes have all been taken back.
        case absent
        case deleted
        case value(Bytes)
    }

    struct Entry {
        var key: Bytes
        var row: Row
    }

    private(set) var entries: [Entry] = []
    private var places = RowPlaces()

    var count: Int { entries.count }

    mutating func reserveCapacity(_ count: Int) {
        entries.reserveCapacity(count)
        places.reserveCapacity(count)
    }

    func row(_ key: Bytes) -> Row {
        guard let place = place(of: key, places.hash(key)) else { return .absent }
        return entries[place].row
    }

    /// - Returns: the key's place and what stood there; nil when the key is new.
    mutating func set(_ key: Bytes, _ row: Row) -> (place: Int, previous: Row)? {
        let hash = places.hash(key)
        guard let place = place(of: key, hash) else {
            places.add(entries.count, hash)
            entries.append(Entry(key: key, row: row))
            return nil
        }
        let previous = entries[place].row
        entries[place].row = row
        return (place, previous)
    }

    mutating func set(_ row: Row, at place: Int) { entries[place].row = row }

    private func place(of key: Bytes, _ hash: UInt32) -> Int? {
        places.place(hash) { entries[$0].key == key }
    }

    /// Places in the order of their keys, from one on.
    func sortedPlaces(from first: Int = 0) -> [Int] {
        (first..<entries.count).sorted { entries[$0].key.precedes(entries[$1].key) }
    }
}

extension Bytes {
    /// As `lexicographicallyPrecedes`, eight bytes a step.
    func precedes(_ other: Bytes) -> Bool {
        withUnsafeBytes { one in
            other.withUnsafeBytes { other in
                let common = Swift.min(one.count, other.count)
                var offset = 0
                while offset + 8 <= common {
                    let a = one.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                    let b = other.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                    if a != b { return UInt64(bigEndian: a) < UInt64(bigEndian: b) }
                    offset += 8
                }
                while offset < common {
                    if one[offset] != other[offset] { return one[offset] < other[offset] }
                    offset += 1
                }
                return one.count < other.count
            }
        }
    }
}
