import Primitives

/// The changes of one interval and group of keys, by author.
package struct ActorTally: Sendable {
    /// Further actors are left out. An `ActorFilter` still finds their changes.
    static let actorsMax = 1_000

    package struct Share: Encodable, Hashable, Sendable {
        package var name: String
        package var writes = 0
        package var deletes = 0
        package var turnedOpaque = 0
        var harms: [Outlier.Kind: Int] = [:]

        private enum CodingKeys: String, CodingKey { case name, writes, deletes, turnedOpaque }
    }

    /// By the bytes of the name: `String` would merge names that differ only in Unicode normalization.
    private var byName: [ArraySlice<UInt8>: Share] = [:]

    /// The actors with the most changes first.
    package var shares: [Share] { shares { $0.writes + $0.deletes } }

    /// The actors whose count is above 0, the highest first.
    func shares(by count: (Share) -> Int) -> [Share] {
        byName.values.filter { count($0) > 0 }.sorted {
            (count($1), $0.name) < (count($0), $1.name)
        }
    }

    mutating func add(_ name: ArraySlice<UInt8>, writes: Int, harms: [Outlier.Kind]) {
        add(name, writes: writes, harms: harms.map { ($0, 1) })
    }

    mutating func add(_ other: ActorTally) {
        guard !other.byName.isEmpty else { return }
        for share in other.shares {
            add(
                Bytes(share.name.utf8)[...], writes: share.writes,
                harms: share.harms.map { ($0, $1) })
        }
    }

    private mutating func add(_ name: ArraySlice<UInt8>, writes: Int, harms: [(Outlier.Kind, Int)])
    {
        if byName[name] == nil {
            guard byName.count < Self.actorsMax else { return }
            // A copy, because the slice would keep its whole pack in memory.
            byName[Bytes(name)[...]] = Share(name: String(decoding: name, as: UTF8.self))
        }
        guard let index = byName.index(forKey: name) else { return }
        byName.values[index].writes += writes
        for (kind, count) in harms {
            byName.values[index].harms[kind, default: 0] += count
            if kind == .massDeletion { byName.values[index].deletes += count }
            if kind == .ciphertext { byName.values[index].turnedOpaque += count }
        }
    }
}
