import Primitives

/// What the cluster wishes of its availability zones (docs/operations/zones.md). `Membership` holds it, and the
/// groups' configurations follow it.
package struct ZonePolicy: Hashable, Sendable {
    /// Zones in which a write must be before it is acknowledged; 1: wherever a majority is. Nil: as many
    /// as it takes for it to outlive any one zone, as far as the voters' zones allow
    /// (`VoterZones.zonesNeeded`).
    package var zonesMin: UInt8?
    /// Members there lead while they can; `unknown`: all are alike.
    package var preferred: ZoneID

    package init(zonesMin: UInt8? = nil, preferred: ZoneID = .unknown) {
        self.zonesMin = zonesMin
        self.preferred = preferred
    }

    package static let standard = ZonePolicy()
}

/// In which zones voters stand.
package struct VoterZones: Hashable, Sendable {
    /// Voters of each zone that is known, the most first.
    private let sizes: [Int]
    private let unknown: Int

    /// - Parameter zones: one for each voter.
    package init(_ zones: [ZoneID]) {
        var sizes: [Int] = []
        var last = ZoneID.unknown
        for zone in zones.sorted() where zone != .unknown {
            if zone == last {
                sizes[sizes.count - 1] += 1
            } else {
                sizes.append(1)
                last = zone
            }
        }
        self.sizes = sizes.sorted(by: >)
        unknown = zones.count { $0 == .unknown }
    }

    /// Zones that are known.
    package var count: Int { sizes.count }

    /// In how many zones any majority stands, at least: voters of which it is not known may all stand in
    /// the largest.
    package var zonesOfAnyMajority: Int {
        var missing = sizes.reduce(unknown, +) / 2 + 1 - unknown
        var zones = 0
        for size in sizes where missing > 0 {
            missing -= size
            zones += 1
        }
        return max(zones, 1)
    }

    /// What a rule must ask for so that an acknowledged write outlives any one zone; 1: nothing, since any
    /// majority stands in two, or none could, or where the voters stand is not known.
    package var zonesNeeded: UInt8 {
        unknown == 0 && count > 1 && zonesOfAnyMajority == 1 ? 2 : 1
    }
}
